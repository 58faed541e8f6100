package plan

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// Each host has its own file of the API tokens that its nodes accept. The files should be equal, but they drift
// apart if a host is away while a token is made or revoked. The functions here compare the files, so that the
// status can warn of a difference, and so that a new host does not inherit a token that may have been revoked.

// TokenID returns a short id, the start of the token's hash, which tells tokens with the same name apart.
func TokenID(t access.Token) string { return t.Hash[:8] }

// AllTokens returns the tokens in all token files of a host.
func (h Host) AllTokens() []access.Token { return slices.Concat(h.Tokens, h.OtherTokens) }

// CheckNamed fails if the operator's list of hosts leaves out one of the three machines.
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

// disputedTokens returns the hashes of the tokens that the host "of" accepts, but some other host does not. Such a
// token may have been revoked while "of" was away, so a new host does not get it.
func (all Hosts) disputedTokens(of Host) (hashes []string) {
	for _, t := range of.Tokens {
		if len(all.lacking(t)) > 0 {
			hashes = append(hashes, t.Hash)
		}
	}
	return hashes
}

// tokenNotes returns a warning for each token that only some hosts accept. If most hosts accept the token, the
// warning assumes that it is new, and says how to add it to the rest. Otherwise it assumes that the token was
// revoked, and says how to finish that.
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
