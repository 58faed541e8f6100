package tokencmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// "kelpie token revoke" deletes a token from the token files of all hosts, or from one local file. A token may have
// to be revoked in a hurry, so a host that hangs must not delay the others: the hosts are handled in groups, as
// they answer. The operator must also be able to trust the result. So each host's files are read again afterwards,
// and any host that may still accept the token makes the command fail.

const revokeHelp = `Delete a token from all nodes, which refuse it from their next request on. Give its name, its id
from "kelpie token list", or the token itself. If several tokens have the name, it asks first.

If a host does not answer, the others revoke the token, and the exit code is 1. Repeat the command
when that host is back. The exit code is 66 if there is no such token.

The JSON is a list of the revoked tokens, as that of "kelpie token list".`

type revokeFlags struct {
	place
	cli.Confirmation
}

func newRevoke() *cobra.Command {
	var f revokeFlags
	cmd := &cobra.Command{
		Use: "revoke NAME|ID", Short: "Revoke a token", Long: revokeHelp, Example: "  kelpie token revoke shop --hosts vm1,vm2,vm3\n  kelpie token revoke 3fa85f64",
		Args: cli.ExactArgs(1, "the name or the id of a token"), RunE: cli.Run(f.run),
	}
	f.addFlags(cmd, "change this token `FILE`, and no hosts", "a JSON array")
	f.Flags(cmd)
	cmd.Flags().Lookup("yes").Usage = "revoke all tokens with that name, without a question"
	return cmd
}

func (f *revokeFlags) run(cmd *cobra.Command, args []string) error {
	const repeat = "its nodes may still accept the token; repeat the command when all hosts can take part"
	var due []listed
	r, err := f.reachInGroups(cmd, func(group *reached) (err error) {
		due, err = f.revokeOn(cmd, group, strings.TrimSpace(args[0]), due)
		return err
	})
	if err != nil {
		return err
	}
	defer r.close()
	if len(due) == 0 && r.failures != nil {
		return r.failed("the other hosts have no such token; " + repeat)
	} else if len(due) == 0 {
		return cli.Errorf(cli.ExitNotFound, `it may be revoked already; "kelpie token list" shows the tokens`, "there is no such token on %s", r.names())
	}
	did := "Would revoke"
	if !f.DryRun {
		did = "Revoked"
		time.Sleep(access.LookEvery) // wait until busy nodes have noticed the changed file too
	}
	if len(r.hosts) == 0 {
		return r.failures
	}
	lines := cli.Map(due, func(t listed) string {
		on := slices.DeleteFunc(slices.Clone(t.Hosts), func(name string) bool { _, isDone := r.hosts.Named(name); return !isDone })
		return fmt.Sprintf("%s the token %s (id %s) on %s.", did, t.Name, t.ID, cmp.Or(strings.Join(on, ", "), "no host"))
	})
	if err := cli.NewOutput(cmd, f.json).Result(due, strings.Join(lines, "\n")); err != nil {
		return err
	}
	r.warnOfOtherNodes(cmd)
	return r.failed(repeat)
}

// revokeOn revokes the matching tokens on one group of hosts. The argument "which" is a name, an id or the token
// itself. The list "due" contains the tokens found in earlier groups, and is returned with this group's tokens
// added.
func (f *revokeFlags) revokeOn(cmd *cobra.Command, group *reached, which string, due []listed) ([]listed, error) {
	found := slices.DeleteFunc(group.tokens(), func(t listed) bool { return t.Name != which && t.ID != which && t.hash != access.HashOf(which) })
	known := len(due)
	for _, t := range found {
		if i := slices.IndexFunc(due, func(d listed) bool { return d.hash == t.hash }); i >= 0 {
			due[i].Hosts = append(due[i].Hosts, t.Hosts...)
		} else {
			due = append(due, t)
		}
	}
	if len(due) > known {
		if err := f.confirm(cmd, due); err != nil && known > 0 {
			return nil, fmt.Errorf("%w; %s is revoked on the hosts that answered first", err, due[0].ID)
		} else if err != nil {
			return nil, err
		}
	}
	if len(found) > 0 && !f.DryRun {
		group.revoke(cmd.Context(), cli.Map(found, func(t listed) string { return t.hash }))
	}
	return due, nil
}

func (f *revokeFlags) confirm(cmd *cobra.Command, due []listed) error {
	if len(due) == 1 || f.DryRun {
		return nil
	}
	several := fmt.Sprintf("%d tokens have the name %s, with the ids %s", len(due), due[0].Name, strings.Join(cli.Map(due, func(t listed) string { return t.ID }), ", "))
	if f.Check(cmd, nil) != nil {
		return cli.Errorf(cli.ExitUsage, "name one by its id, or add --yes to revoke all", "%s", several)
	}
	return f.Ask(cmd, several+". Revoke all?")
}

// revoke deletes the tokens with these hashes. On hosts it then parses the token files again, as a node would, to
// make sure that the tokens are gone.
func (r *reached) revoke(ctx context.Context, hashes []string) {
	if r.operator == nil {
		r.keep(func(h plan.Host) error { return deleteLines(h.Name, hashes) })
		return
	}
	r.change(ctx, append([]string{scripts.DeleteTokens}, hashes...)...)
	r.keep(func(h plan.Host) error {
		now := plan.Host{Name: h.Name}
		err := r.operator.Look(ctx, &now)
		if err == nil && slices.ContainsFunc(now.AllTokens(), func(t access.Token) bool { return slices.Contains(hashes, t.Hash) }) {
			return fmt.Errorf("%s: its token file still has the token; if that is UTF-16, save it as UTF-8", h.Name)
		}
		return err
	})
}

// deleteLines deletes the lines with these hashes from a local token file. It writes into the existing file instead
// of replacing it, so that the file keeps its owner, and a container that has mounted it sees the change.
func deleteLines(path string, hashes []string) error {
	raw, err := os.ReadFile(path)
	if err == nil {
		lines := strings.SplitAfter(strings.NewReplacer("\r\n", "\r\n", "\r", "\n").Replace(string(plaintext.Decode(raw))), "\n")
		lines = slices.DeleteFunc(lines, func(line string) bool {
			return slices.ContainsFunc(hashes, func(hash string) bool { return strings.Contains(strings.ToLower(line), "sha256:"+hash) })
		})
		err = overwrite(path, strings.Join(lines, ""))
	}
	if err != nil {
		return cli.WithCode(cli.ExitConfig, fmt.Errorf("token file %s: %w", path, cli.FileError(err)))
	}
	return nil
}

// overwrite writes the new text first and shortens the file afterwards, so that a node never finds the file empty.
func overwrite(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err == nil {
		err = f.Truncate(int64(len(text)))
	}
	return errors.Join(err, f.Sync(), f.Close())
}
