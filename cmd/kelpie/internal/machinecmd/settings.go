package machinecmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/settings"
)

// An operator keeps the settings of all nodes in one file. "kelpie machines settings" prints such a file from what
// the hosts have now, and "kelpie machines apply --settings FILE" gives it back to them. Somebody may have edited a
// host's kelpie.yaml by hand in between. So both commands show where hosts differ, and apply asks before it
// overwrites such an edit. Package settings does the comparing and merging.

const settingsHelp = `Print the settings of the nodes, as a file for "kelpie machines apply --settings". It has what most of
the three machines have, without what belongs to one host, such as addresses and certificates. A
warning names each host that differs.

A secret that stands in a kelpie.yaml is printed as the name of a file in /etc/kelpie/secrets. If you
apply that line unchanged, each host keeps its secret.

The JSON is {settings, differences: [{host, setting, from, to}]}. settings is the text of the file.
from is a value in it, and to is that of the host; "" stands for none.`

type differenceJSON struct {
	Host string `json:"host"`
	settings.Difference
}

func differencesOn(host string, all []settings.Difference) []differenceJSON {
	return cli.Map(all, func(d settings.Difference) differenceJSON { return differenceJSON{host, d} })
}

func newSettings() *cobra.Command {
	var login hosts.Login
	var asJSON bool
	cmd := &cobra.Command{
		Use: "settings", Short: "Print the settings of the nodes, and name the hosts that differ", Long: settingsHelp, Args: noHostArgs,
		Example: "  kelpie machines settings >kelpie.yaml\n  kelpie machines apply --settings kelpie.yaml",
		RunE:    cli.Run(func(cmd *cobra.Command, _ []string) error { return printSettings(cmd, &login, asJSON) }),
	}
	login.AddFlags(cmd)
	cli.JSONFlag(cmd, &asJSON, "one JSON object")
	return cmd
}

func printSettings(cmd *cobra.Command, login *hosts.Login, asJSON bool) error {
	o, all, err := login.OpenOrLocal(cmd)
	if err != nil {
		return err
	}
	defer o.Close()
	if all, err = answering(cmd, o, all, func(h plan.Host) bool { return h.IsConfigured }); err != nil {
		return err
	}
	found, err := settings.Read(all)
	if err != nil {
		return err
	}
	usual := found.Usual()
	result := struct {
		Settings    string           `json:"settings"`
		Differences []differenceJSON `json:"differences"`
	}{usual.WithoutSecrets().String(), []differenceJSON{}}
	var warnings []string
	for _, h := range found {
		if own := h.Own(usual); len(own) > 0 {
			result.Differences = append(result.Differences, differencesOn(h.Name, own)...)
			warnings = append(warnings, h.Name+" differs: "+settings.Join(own))
		}
	}
	text := strings.TrimSuffix(result.Settings, "\n")
	if text == "" {
		text = "# All settings have their defaults."
	}
	err = cli.NewOutput(cmd, asJSON).Result(result, text)
	printWarnings(cmd, warnings...)
	return err
}

// readSettings reads and checks the file named by --settings. Without that flag it returns nil.
func (f *applyFlags) readSettings() (settings.File, error) {
	if f.settingsFile == "" {
		return nil, nil
	}
	file, _, err := config.Find(f.settingsFile)
	if err != nil {
		return nil, unchanged(err)
	}
	if err := file.CheckNotEmpty(); err != nil {
		return nil, unchanged(err)
	}
	next, warnings, err := settings.Check(file)
	f.warn(warnings...)
	return next, unchanged(err)
}

// planWith returns the plan of the apply. With --settings, it first merges next into the settings of each host, and
// prints what changes. It adds a warning for each edit by hand that stays, and a question if the file overwrites
// such edits.
func (f *applyFlags) planWith(next settings.File) (plan.Plan, error) {
	all, err := settings.Read(f.all)
	if f.settingsFile == "" {
		f.Settings = all.ForNewHosts() // if Read has failed, new hosts get an unchanged copy of another host's file
		return f.Plan(f.all)
	}
	if err != nil {
		return plan.Plan{}, err
	}
	f.Settings, f.out.Changes = map[string]plan.Settings{}, []differenceJSON{}
	var changes, lost, own byHosts
	for _, h := range all {
		c, err := all.Apply(next, h)
		if err != nil {
			return plan.Plan{}, err
		}
		f.Settings[h.Name] = c.Settings
		f.out.Changes = append(f.out.Changes, differencesOn(h.Name, c.Differences)...)
		changes.add(h.Name, cli.Map(c.Differences, settings.Difference.String)...)
		lost.add(h.Name, cli.Map(c.Lost, settings.Difference.String)...)
		own.add(h.Name, cli.Map(c.Own, settings.Difference.String)...)
	}
	p, err := f.Plan(f.all)
	if err != nil {
		return p, err
	}
	if len(changes) == 0 {
		fmt.Fprintln(f.cmd.ErrOrStderr(), "The file changes no setting.")
	} else {
		fmt.Fprint(f.cmd.ErrOrStderr(), "The file changes these settings:\n", changes.list())
	}
	for _, line := range own.lines() {
		p.Warnings = append(p.Warnings, "an edit by hand stays on "+line)
	}
	if len(lost) > 0 {
		p.Question = strings.TrimSpace(fmt.Sprintf("The file replaces edits by hand, on %s. Apply it? %s", strings.Join(lost.lines(), "; on "), p.Question))
	}
	return p, nil
}

// byHosts collects texts about hosts. It keeps each text once, with all hosts to which it applies, so that the
// output can say "vm1, vm2: TEXT".
type byHosts []textOfHosts

type textOfHosts struct {
	text  string
	hosts []string
}

func (b *byHosts) add(host string, texts ...string) {
	for _, text := range texts {
		i := slices.IndexFunc(*b, func(t textOfHosts) bool { return t.text == text })
		if i < 0 {
			i, *b = len(*b), append(*b, textOfHosts{text: text})
		}
		(*b)[i].hosts = append((*b)[i].hosts, host)
	}
}

func (b byHosts) lines() []string {
	return cli.Map(b, func(t textOfHosts) string { return cli.OneLine(strings.Join(t.hosts, ", ") + ": " + t.text) })
}

func (b byHosts) list() string { return "  " + strings.Join(b.lines(), "\n  ") + "\n" }
