package plan

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// TokenID tells tokens with one name apart.
func TokenID(t access.Token) string { return t.Hash[:8] }

// AllTokens returns those of all token files of a host.
func (h Host) AllTokens() []access.Token { return slices.Concat(h.Tokens, h.OtherTokens) }

// CheckNamed fails if one of the three machines that a host knows is none of the hosts.
func (all Hosts) CheckNamed() error {
	for _, h := range all {
		for _, address := range h.Machines {
			if !slices.ContainsFunc(all, func(other Host) bool { return other.Installed == address }) {
				return fmt.Errorf("%s: it is one of the three machines, but none of the hosts that you have named", address)
			}
		}
	}
	return nil
}

// lacking returns the configured hosts whose nodes do not accept a token.
func (all Hosts) lacking(t access.Token) Hosts {
	return all.where(func(h Host) bool {
		return h.IsConfigured && !slices.ContainsFunc(h.Tokens, func(own access.Token) bool { return own.Hash == t.Hash })
	})
}

// disputedTokens returns the hashes of the tokens of a host that another lacks. They may have been
// revoked while that host was away, so a new host does not get them.
func (all Hosts) disputedTokens(of Host) (hashes []string) {
	for _, t := range of.Tokens {
		if len(all.lacking(t)) > 0 {
			hashes = append(hashes, t.Hash)
		}
	}
	return hashes
}

// tokenNotes takes a token that most hosts have for one that the others have missed, and else for a revoked one.
func (all Hosts) tokenNotes() (notes []string) {
	var seen []string
	for _, h := range all {
		for _, t := range h.Tokens {
			others := all.lacking(t)
			if len(others) == 0 || slices.Contains(seen, t.Hash) {
				continue
			}
			seen = append(seen, t.Hash)
			having := all.where(func(h Host) bool { return h.IsConfigured && len(Hosts{h}.lacking(t)) == 0 })
			note := fmt.Sprintf(`the token %s works only on %s. If it was revoked, finish that by "kelpie token revoke %s"`, t.Name, having.names(), TokenID(t))
			if len(having) > len(others) {
				note = fmt.Sprintf(`the token %s is missing on %s. If it is new, add it by "ssh %s grep :%s %s | ssh %s tee -a %[5]s"; or else run "kelpie token revoke %[4]s"`,
					t.Name, others.names(), h.Name, TokenID(t), "/etc/kelpie/tokens", others[0].Name)
			}
			notes = append(notes, note)
		}
	}
	return notes
}
