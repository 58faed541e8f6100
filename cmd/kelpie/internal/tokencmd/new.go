package tokencmd

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// "kelpie token new" makes a token for a program or a person that uses the HTTP API. The token is printed once.
// Nodes get only a line with its hash, name and rights, which must be added to their token files. The command adds
// that line on all hosts by SSH, or to one local file with --file. With neither, it prints the line for the
// operator to add.

const newHelp = `Make a token for the HTTP API. Programs send it in the header "Authorization: Bearer TOKEN". Nodes
keep only its hash, so nobody can show it again.

With hosts, all their nodes accept it at once, and the output is the variables that a program needs.
If a host does not answer, the others get the token, and the exit code is 1. With --file the command
appends the token's line to that file, and prints only the token. With neither it prints the token,
and then its line for the token file.

No role contains another one, but operate allows all that retry does:

  enqueue  enqueue jobs; read the state, the reason and the result of a job by its id, and follow an awaited one
  cancel   cancel a job by its id
  work     lease and settle jobs
  read     read everything but payloads and the sessions of nodes
  payload  read payloads
  retry    retry dead jobs; run a schedule now, or again for a listed tick
  operate  change queues, jobs, nodes and schedules; with read: see sessions

A token may send 1000 requests a second to each node, not counting those of pull workers. All
programs with that token share them. --requests sets another limit.

A token with --expires is a problem in "kelpie top" for its last 14 days.

The flags --name, --role, --queue, --requests, --expires and --file have no environment variables.
The JSON is {name, roles, queues, token, line, id, expires}, and with hosts also variables.`

const newExample = `  kelpie token new --name shop --role enqueue --queue 'mail,shop-*' --hosts vm1,vm2,vm3
  kelpie token new --name ops --role read,payload,operate --queue '*' --expires 90d --file /etc/kelpie/tokens`

// tokenView is the JSON of a new token.
type tokenView struct {
	Name    string        `json:"name"`
	Roles   []access.Role `json:"roles"`
	Queues  []string      `json:"queues"`
	Token   string        `json:"token"`
	Line    string        `json:"line"`
	ID      string        `json:"id"`
	Expires cli.JSONTime  `json:"expires"`

	Variables map[string]string `json:"variables,omitempty"`
}

type newFlags struct {
	place
	caller access.Caller
}

func newNew() *cobra.Command {
	f := &newFlags{}
	cmd := &cobra.Command{
		Use:     "new",
		Short:   "Make a token",
		Long:    newHelp,
		Example: newExample,
		Args:    cli.ExactArgs(0, ""),
		RunE:    cli.Run(f.run),
	}
	flags := cmd.Flags()
	flags.Var(cli.ValueFlag(&f.caller.Name, "NAME", "", access.ParseName), "name", "name of the program or person that gets the token")
	flags.Var(cli.ListFlag(&f.caller.Roles, "ROLES", "", access.ParseRole), "role", "enqueue, cancel, work, read, payload, retry or operate; repeatable")
	flags.Var(cli.ListFlag(&f.caller.Queues, "NAMES", "", access.ParseQueue), "queue", "queues that the token may use; * stands for any text and needs quotes; repeatable")
	flags.Var(cli.ValueFlag(&f.caller.Requests, "N", "", access.ParseRequests), "requests", "requests a second that the token may send to each node (default 1000)")
	flags.Var(cli.ValueFlag(&f.caller.Expires, "WHEN", "", parseExpiry), "expires", "let the token fail after a time such as 90d, or from a date such as 2027-06-30 on")
	cli.CommandLineOnly(cmd, "name", "role", "queue", "requests", "expires")
	f.addFlags(cmd, "token `FILE` to append the line to; it is created if it is missing", "a JSON object")
	return cmd
}

// parseExpiry parses --expires: a duration from now, a date, or a moment. A date means its first moment in UTC, as
// in the token file.
func parseExpiry(text string) (time.Time, error) {
	at, err := access.ParseExpiry(text)
	if d, notOne := cli.ParseDuration(text); notOne == nil {
		at, err = time.Now().Add(d), nil
	}
	switch {
	case err != nil:
		return at, errors.New("must be a time such as 90d, a date such as 2027-06-30, or a moment such as 2027-06-30T12:00:00Z")
	case !at.After(time.Now()):
		return at, errors.New("must be in the future")
	}
	return at.UTC().Truncate(time.Second), nil
}

func (f *newFlags) run(cmd *cobra.Command, _ []string) error {
	var missing []string
	for _, name := range []string{"name", "role", "queue"} {
		if !cmd.Flags().Changed(name) {
			missing = append(missing, "--"+name)
		}
	}
	if len(missing) > 0 {
		return cli.Errorf(cli.ExitUsage, "for example: kelpie token new --name shop --role enqueue --queue '*'", "a token needs %s", cli.JoinWords(missing, "and"))
	}
	secret, line := access.NewToken(f.caller)
	made := tokenView{f.caller.Name, f.caller.Roles, f.caller.Queues, secret, line, plan.TokenID(access.Token{Hash: access.HashOf(secret)}), cli.JSONTime(f.caller.Expires), nil}
	if usesHosts, err := f.usesHosts(cmd); err != nil {
		return err
	} else if usesHosts {
		return f.addOnHosts(cmd, made)
	}
	text, advice := secret+"\n"+line, "Add the second line to the token file of each node (--http-tokens)."
	if f.file != "" {
		if err := appendToken(f.file, line); err != nil {
			return cli.WithCode(cli.ExitConfig, err)
		}
		text, advice = secret, f.file+" has its hash. Each node needs this file (--http-tokens)."
	}
	err := cli.NewOutput(cmd, f.json).Result(made, text)
	if err == nil && !f.json {
		fmt.Fprintln(cmd.ErrOrStderr(), "Save the token now: it is shown only once.", advice)
	}
	return err
}

// addOnHosts adds the token to all hosts that answer, and prints the variables that a program needs. If some host
// was missed, it still prints them, and then returns an error that says how to add the token there.
func (f *newFlags) addOnHosts(cmd *cobra.Command, made tokenView) error {
	r, err := f.reach(cmd)
	if err != nil {
		return err
	}
	defer r.close()
	if r.change(cmd.Context(), scripts.AddToken, made.Line); len(r.hosts) == 0 {
		return cli.WithHint("no host has the token", r.failures)
	}
	var printed strings.Builder
	lines := []string{"KELPIE_TOKEN=" + made.Token}
	// Only a host of the setup on three machines knows the API's address and certificate authority. For any other
	// host, only the token is printed.
	if r.operator.Call(cmd.Context(), r.hosts[0].Name, &printed, scripts.PrintVariables, r.hosts.Scheme()) == nil {
		isForHTTP := regexp.MustCompile(`(?m)^KELPIE_(API|CA)=.*`)
		lines = append(isForHTTP.FindAllString(printed.String(), -1), lines...)
	}
	made.Variables = map[string]string{}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		made.Variables[name] = value
	}
	if err := cli.NewOutput(cmd, f.json).Result(made, strings.Join(lines, "\n")); err != nil {
		return err
	}
	if !f.json {
		fmt.Fprintf(cmd.ErrOrStderr(), "Save the token now: it is shown only once. Its id is %s, and the nodes of %s accept it.\n", made.ID, r.names())
	}
	r.warnOfOtherNodes(cmd)
	return r.failed("its nodes refuse the token until you add this line to its token file, usually /etc/kelpie/tokens: " + made.Line)
}

// appendToken adds a line to a token file, or creates the file. It refuses a file that is not valid. It appends in
// place, so the file keeps its owner and mode.
func appendToken(path, line string) error {
	if _, err := access.New(access.Options{TokenFile: path}); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text, _ := os.ReadFile(path) // it is readable or missing
	switch {
	case bytes.HasPrefix(text, []byte("\xff\xfe")), bytes.HasPrefix(text, []byte("\xfe\xff")):
		return fmt.Errorf("token file %s: is UTF-16; save it as UTF-8, or leave out --file and add the line by hand", path)
	case len(text) > 0 && !bytes.HasSuffix(text, []byte("\n")):
		line = "\n" + line
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err == nil {
		_, err = file.WriteString(line + "\n")
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		return fmt.Errorf("token file %s: %w", path, cli.FileError(err))
	}
	return nil
}
