package machinecmd

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/secrets"
)

// Three commands change the secrets or the addresses that applications use: "apply --tls", "apply --replace" and
// "rotate". Package plan decides their steps. The code here supplies the random values for those plans, and words
// the result, which tells the operator what to do next and ends with the new variables for applications.

func fresh() plan.Fresh {
	return plan.Fresh{ID: rand.Text()[:8], Admin: secrets.NewPassword(), Peer: secrets.NewPassword()}
}

// change carries out a plan whose last result is the variables for applications. The argument "done" is the text
// that is printed before them.
func (o *operation) change(p plan.Plan, planErr error, done string) (string, any, error) {
	text, results, err := o.carryOut(p, planErr)
	if err != nil || o.DryRun {
		return text, o.result(err), err
	}
	return o.withVariables("\n"+done+"\n"+variablesText(results), results)
}

// withVariables returns only the variables as the result, and prints the rest of text to standard error. So the
// operator can redirect standard output into a file of variables.
func (o *operation) withVariables(text string, results []hosts.Done) (string, any, error) {
	variables := strings.Join(results[0].Result, "\n")
	if !o.json {
		fmt.Fprint(o.cmd.ErrOrStderr(), strings.TrimSuffix(text, variables))
	}
	return variables, applyJSON{o.out, variablesOf(results)}, nil
}

// ofTLS is the kind of the note that a move to TLS leaves on the hosts.
const ofTLS = "tls"

func (f *applyFlags) moveToTLS() (string, any, error) {
	if f.Given != nil || f.MoveFrom != nil || f.MaxMemoryMB > 0 || f.FromLastCopy || f.settingsFile != "" || f.cron {
		return "", nil, cli.Errorf(cli.ExitUsage, "run the command without --tls first; nothing was changed", "--tls moves this installation, and does nothing else")
	}
	done := `Redis uses TLS, and the nodes speak both TLS and plain HTTP. Give Go programs the new address now.
When all other applications have the new variables, run "kelpie machines apply --tls --finish".`
	if f.finishes {
		done = `All traffic is encrypted now. The passwords and tokens have crossed the network in clear before,
so change them: "kelpie machines rotate" and "kelpie token".`
	}
	f.kind = ofTLS
	p, err := plan.MoveToTLS(f.all, f.finishes, fresh())
	return f.change(p, err, done)
}

// chooseSuccessor parses --replace OLD=NEW, and puts the new host in the place of the old host in the list of
// hosts.
func (f *applyFlags) chooseSuccessor() (err error) {
	old, target, _ := strings.Cut(f.replace, "=")
	successor, err := hosts.ParseAny([]string{target})
	if err != nil || old == "" || old == successor[0].Name {
		return cli.Errorf(cli.ExitUsage, `for example --replace vm2=vm5; if the name stays, give the old address: --replace 10.0.0.2=vm2`,
			"--replace %s: must be OLD=NEW, with two different hosts", cli.QuoteArg(f.replace))
	}
	if f.operator, f.all, err = f.Open(f.cmd); err != nil {
		return err
	}
	if f.all, err = plan.WithReplacement(f.all, old, successor[0]); err != nil {
		return cli.Usagef("--replace: %w", err)
	}
	named, _ := f.all.Named(successor[0].Name)
	f.Replace = &plan.Replace{Old: old, New: named.Name, Fresh: fresh()}
	return nil
}

func (f *applyFlags) replacedText(results []hosts.Done) string {
	list := cli.Map(f.all, func(h plan.Host) string { return strings.TrimSuffix(h.Name+"="+h.Chosen, "=") })
	remedy := `run "kelpie machines rotate"`
	if slices.ContainsFunc(f.all, func(h plan.Host) bool { return h.Change != "" }) {
		remedy = `finish the open change, whose secrets it has too, and then ` + remedy
	}
	return fmt.Sprintf(`
%s is one of the three machines now, %s. Your list of hosts is:
  export KELPIE_MACHINES=%s
Give applications the new addresses. Until then, Go programs stop if one of the other two fails.
The disk of the old machine has secrets that still work: wipe it, or %s.
%s`, f.Replace.New, f.verdict(), strings.Join(list, ","), remedy, variablesText(results))
}

const rotateHelp = `Change all secrets that "kelpie machines" has made, while Kelpie works: the passwords of Redis, the
certificates and their authorities, the key of the gossip, the first token, and the tokens of the agents
for crontabs.

The first run adds new ones beside the old, and prints the variables. Give them to all applications:
with TLS, those that have a token of their own need the new KELPIE_CA too. Then --finish ends the old
ones. Only the secrets that no application needs end with the first run: those of admin, peer and the
agents. Each run restarts the nodes in turn, after their jobs have finished.

It leaves alone your own tokens, users of Redis, certificate of HTTP and secret of webhooks. "kelpie
token" makes and revokes tokens. The command names the agents on other hosts, which you must update.

The JSON is {` + outcomeHelp + `, variables}.`

func newRotate() *cobra.Command {
	var o operation
	var finishes bool
	cmd := &cobra.Command{
		Use: "rotate", Short: "Change all passwords, keys and certificates", Long: rotateHelp, Args: noHostArgs,
		Example: "  kelpie machines rotate             # then give applications the new variables\n  kelpie machines rotate --finish",
		RunE: o.run(func([]string) (string, any, error) {
			if err := o.look(); err != nil {
				return "", nil, err
			}
			done := `The new secrets work beside the old. When all applications have these variables, run
"kelpie machines rotate --finish". Those with a token of their own keep it, and take the rest.`
			if finishes {
				done = `The old secrets have ended. Your own tokens have not changed: "kelpie token list" shows them.
The variables of the first run stay valid. If the old keys were stolen, give applications these instead,
so that they stop trusting the old authorities.`
			}
			p, err := plan.Rotate(o.all, finishes, fresh())
			if err == nil && o.all.Scheme() == "https" {
				o.warnOfOtherAgents()
			}
			return o.change(p, err, done)
		}),
	}
	o.addFlags(cmd)
	cmd.Flags().BoolVar(&finishes, "finish", false, "end the old secrets, once all applications have the new variables")
	cli.CommandLineOnly(cmd, "finish")
	return cmd
}
