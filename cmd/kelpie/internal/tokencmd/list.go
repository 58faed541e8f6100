package tokencmd

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// "kelpie token list" shows who can use the HTTP API. Each host has its own token file, and the files can differ if
// a host was away while a token was made or revoked. So the list merges the files of all hosts, and marks a token
// that only some of them accept. It cannot show the tokens themselves, because the files contain only their hashes.

const listHelp = `List the tokens, and the hosts that have each. The id tells tokens with one name apart: the later
one is listed last. If a host does not answer, the exit code is 1.

The JSON is a list of {id, name, roles, queues, expires, hosts}.`

// listed is what the token files say about one token, with the hosts that accept it.
type listed struct {
	ID      string        `json:"id"`
	Name    string        `json:"name"`
	Roles   []access.Role `json:"roles"`
	Queues  []string      `json:"queues"`
	Expires cli.JSONTime  `json:"expires"`
	Hosts   []string      `json:"hosts"`

	hash string
}

// tokens returns the tokens of the hosts, each once, sorted by name.
func (r *reached) tokens() (all []listed) {
	for _, h := range r.hosts {
		for _, t := range h.AllTokens() {
			i := slices.IndexFunc(all, func(known listed) bool { return known.hash == t.Hash })
			if i < 0 {
				i, all = len(all), append(all, listed{plan.TokenID(t), t.Name, t.Roles, t.Queues, cli.JSONTime(t.Expires), nil, t.Hash})
			}
			all[i].Hosts = slices.Compact(append(all[i].Hosts, h.Name))
		}
	}
	slices.SortStableFunc(all, func(a, b listed) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func (t listed) expiry() string {
	switch at := time.Time(t.Expires); {
	case at.IsZero():
		return "never"
	case at.Before(time.Now()):
		return access.FormatExpiry(at) + " (expired)"
	default:
		return access.FormatExpiry(at)
	}
}

func newList() *cobra.Command {
	var p place
	cmd := &cobra.Command{
		Use: "list", Short: "List the tokens", Long: listHelp, Example: "  kelpie token list --hosts vm1,vm2,vm3",
		Args: cli.ExactArgs(0, ""), RunE: cli.Run(p.list),
	}
	p.addFlags(cmd, "read this token `FILE`, and no hosts", "a JSON array")
	return cmd
}

func (p *place) list(cmd *cobra.Command, _ []string) error {
	r, err := p.reach(cmd)
	if err != nil {
		return err
	}
	defer r.close()
	list := cli.NewOutput(cmd, p.json).Listing("ID", "NAME", "ROLES", "QUEUES", "EXPIRES", "ON")
	for _, t := range r.tokens() {
		on := strings.Join(t.Hosts, ",")
		if len(t.Hosts) < len(r.hosts) {
			on = "only " + on
		}
		if err := list.Add(t, t.ID, t.Name, strings.Join(cli.Map(t.Roles, access.Role.String), ","), strings.Join(t.Queues, ","), t.expiry(), on); err != nil {
			return err
		}
	}
	return list.EndPartial(r.failed("it may have further tokens"), cmd.ErrOrStderr(), `There is no token. "kelpie token new" makes one.`)
}
