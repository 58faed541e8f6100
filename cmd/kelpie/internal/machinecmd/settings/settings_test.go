package settings

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func parse(text string) File { return testkit.Must(Parse("kelpie.yaml", text)) }

// installed returns hosts with these files, which have last got the settings applied.
func installed(applied string, files ...string) (all plan.Hosts) {
	for i, text := range files {
		facts := plan.Facts{IsConfigured: true, Applied: applied, Settings: fmt.Sprintf("%s\nhttp: 10.0.0.%d:9746\nredis: cred:kelpie.redis\n", text, i+1)}
		all = append(all, plan.Host{Name: fmt.Sprint("vm", i+1), IsServer: i < plan.Servers, Facts: facts})
	}
	return all
}

func apply(all plan.Hosts, next string, i int) Change {
	hosts := testkit.Must(Read(all))
	return testkit.Must(hosts.Apply(parse(next), hosts[i]))
}

func TestAFileIsMergedIntoThatOfAHost(t *testing.T) {
	t.Parallel()
	const nightly, weekly = `{name: n, cron: "0 1 * * *", kind: a}`, `{name: w, cron: "0 1 * * 1", kind: a}`
	for name, tt := range map[string]struct{ applied, vm1, others, next, want, lost string }{
		"a value changes":                       {applied: "workers: 5", vm1: "workers: 5", others: "workers: 5", next: "workers: 6", want: "workers: 6"},
		"a setting goes":                        {applied: "workers: 5", vm1: "workers: 5", others: "workers: 5"},
		"an edit of one host stays":             {applied: "workers: 5", vm1: "workers: 9", others: "workers: 5", next: "workers: 5", want: "workers: 9"},
		"so does a line that it has deleted":    {applied: "workers: 5", others: "workers: 5", next: "workers: 5"},
		"both change a value":                   {applied: "workers: 5", vm1: "workers: 9", others: "workers: 5", next: "workers: 6", want: "workers: 6", lost: "workers: changes 9 to 6"},
		"both agree":                            {applied: "workers: 5", vm1: "workers: 6", others: "workers: 5", next: "workers: 6", want: "workers: 6"},
		"an edit of all machines needs consent": {applied: "workers: 5", vm1: "workers: 9", others: "workers: 9", next: "workers: 5", want: "workers: 5", lost: "workers: changes 9 to 5"},
		"so does one before the first file":     {vm1: "strict: true", others: "strict: true", lost: "strict: removes true"},
		"an own queue stays beside a new one":   {vm1: "queues: [default, host-vm1]", next: "queues: {default: 1, mail: 3}", want: "queues: [default=1, mail=3, host-vm1]"},
		"and beside the default":                {applied: "queues: a", vm1: "queues: a,own", others: "queues: a", want: "queues: [default, own]"},
		"own commands":                          {applied: "command: {a: x}", vm1: "command: {a: x, b: [y, z]}", others: "command: {a: x}", next: "command: [a=v]", want: "command: {a: v, b: [y, z]}"},
		"own schedules":                         {vm1: "schedules: [" + weekly + "]", next: "schedules: [" + nightly + "]", want: "schedules: [" + nightly + ", " + weekly + "]"},
		"own limits":                            {vm1: "limits: {a: {limit: 1}}", next: "limits: {b: {limit: 2}}", want: "limits: {b: {limit: 2}, a: {limit: 1}}"},
		"another order of queues":               {applied: "queues: a,b", vm1: "queues: a,b", others: "queues: a,b", next: "queues: b,a", want: "queues: b,a"},
		"an own order":                          {applied: "queues: a,b", vm1: "queues: b,a", others: "queues: a,b", next: "queues: a,b", want: "queues: b,a"},
		"a hidden secret stays":                 {vm1: "notify: https://x/k", others: "notify: https://x/k", next: "notify: file:/etc/kelpie/secrets/notify", want: "notify: https://x/k"},
		"nor is the URL of a monitor":           {vm1: "notify_alive: https://x/k", others: "notify_alive: https://x/k", lost: "notify_alive: removes (secret)"},
		"a lost secret is not shown":            {vm1: "notify: https://x/k", others: "notify: https://x/k", lost: "notify: removes (secret)"},
	} {
		all := installed(tt.applied, tt.vm1, tt.others, tt.others)
		c := apply(all, tt.next, 0)
		got := parse(c.Text)
		if wrong := Compare(parse(tt.want), got.shared()); wrong != nil || Join(c.Lost) != tt.lost || !strings.Contains(c.Text, "\nhttp: 10.0.0.1:9746\n") {
			t.Errorf("%s: %v, lost %q, in\n%s", name, wrong, Join(c.Lost), c.Text)
		}
		if _, _, err := Check(config.Parse("kelpie.yaml", []byte(c.Text))); err != nil {
			t.Errorf("%s: %v in\n%s", name, err, c.Text)
		}
	}
}

// The plan writes the notes Before on all hosts, and then for each host its file and its note Applied.
func TestARepeatAfterAnyWriteEndsWithTheSameFiles(t *testing.T) {
	t.Parallel()
	const next = "queues: [a, new]\nworkers: 6"
	run := func(all plan.Hosts, writes int) {
		var first, later []func()
		for i := range all {
			c := apply(all, next, i)
			first = append(first, func() { all[i].Applied = c.Before })
			later = append(later, func() { all[i].Settings = c.Text }, func() { all[i].Applied = c.Applied })
		}
		for _, write := range append(first, later...)[:writes] {
			write()
		}
	}
	for cut := range 13 {
		all := installed("", "queues: [a, old, own]\nworkers: 5", "queues: [a, old]\nworkers: 5", "queues: [a, old]\nworkers: 5", "queues: [a, old]\nworkers: 5\nstrict: true")
		run(all, cut)
		run(all, 12)
		var got []string
		for _, h := range testkit.Must(Read(all)) {
			got = append(got, Join(h.Own(parse(next))))
		}
		if want := "queues: adds own|||strict: adds true"; strings.Join(got, "|") != want {
			t.Errorf("after %d writes: %q", cut, got)
		}
	}
}

func TestThePrefixCannotChange(t *testing.T) {
	t.Parallel()
	all := testkit.Must(Read(installed("", "prefix: shop", "prefix: shop", "prefix: shop")))
	for next, isRefused := range map[string]bool{"": true, "prefix: other": true, "prefix: shop": false} {
		if _, err := all.Apply(parse(next), all[0]); (err != nil) != isRefused {
			t.Errorf("%q: %v", next, err)
		}
	}
}

func TestAFileAsPeopleSaveItGivesTheSameSettings(t *testing.T) {
	t.Parallel()
	const clean = "queues: [a, b]\ncommand:\n  k: [sh, -c, 'echo é # x']\n"
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(clean)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	var example strings.Builder
	cmd := nodecmd.NewConfig()
	cmd.SetArgs([]string{"example"})
	cmd.SetOut(&example)
	testkit.Check(t, cmd.Execute())
	for _, text := range []string{
		"\ufeff" + clean, strings.ReplaceAll(clean, "\n", "\r\n"), strings.TrimSpace(clean), string(wide), "---\n" + clean + "...\n",
		"  " + strings.ReplaceAll(clean, "\n", " # why\n  "), `{"queues": ["a", "b"], "command": {"k": ["sh", "-c", "echo é # x"]}}`, example.String() + clean,
	} {
		next, _, err := Check(config.Parse("kelpie.yaml", plaintext.Decode([]byte(text))))
		all := testkit.Must(Read(installed("", "")))
		written := testkit.Must(all.Apply(next, all[0])).Text
		if wrong := Compare(parse(clean), parse(written).shared()); err != nil || wrong != nil || !strings.Contains(written, "\nqueues:") {
			t.Errorf("%.60q: %v, %v in\n%s", text, err, wrong, written)
		}
	}
}

func TestAMistakeIsFoundAtItsLine(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"worker: 5":              "kelpie.yaml:2:1: worker: is not a setting",
		"workers: many":          "kelpie.yaml:2:10: workers",
		"schedules: [{name: a}]": "has no cron",
		"limits: {a: {rate: x}}": "kelpie.yaml:2:",
		"notify: a\nnotify: b":   "set twice",
	} {
		if _, _, err := Check(config.Parse("kelpie.yaml", []byte("redis: cred:missing\n"+text))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestNoSecretIsPrintedOrSaved(t *testing.T) {
	t.Parallel()
	const file = `# webhook_secret: SECRET
webhook_secret: ["whsec_SECRET=, shop.example=whsec_SECRET", cred:kelpie.webhook] # SECRET
webhok_secret: SECRET
gossip_key: [SECRET, redis]
outbox: postgres://u:SECRET,SECRET@db/shop,sqlite:///shop.db
notify: https://chat.example/SECRET
`
	const want = `webhook_secret: [file:/etc/kelpie/secrets/webhook_secret, shop.example=file:/etc/kelpie/secrets/webhook_secret-2, cred:kelpie.webhook]
gossip_key: [file:/etc/kelpie/secrets/gossip_key, redis]
outbox: [file:/etc/kelpie/secrets/outbox, sqlite:///shop.db]
notify: file:/etc/kelpie/secrets/notify
`
	all := testkit.Must(Read(installed("", file)))
	printed := all.Usual().WithoutSecrets()
	if said := printed.String() + string(all.Save()) + Join(all[0].Own(nil)); strings.Contains(said, "SECRET") || Compare(parse(want), parse(printed.String())) != nil {
		t.Errorf("got\n%s", said)
	}
	needed := fmt.Sprint(testkit.Must(Read(installed("", want))).Secrets())
	if !strings.Contains(needed, "{webhook_secret /etc/credstore/kelpie.webhook}") || strings.Count(needed, secretsFolder) != 5 {
		t.Errorf("the secrets are %s", needed)
	}
}

func TestNewHostsGetTheSettingsOfABackup(t *testing.T) {
	t.Parallel()
	saved := testkit.Must(Read(installed("", "queues: a,one", "queues: a,two", "queues: a", "queues: far"))).Save()
	for names, want := range map[string]string{
		"x y z":         "a,one a,two a |no host takes the place of vm4, which had settings of its own: queues: adds far; queues: removes a",
		"x root@vm1 y":  "a,two a,one a |no host takes the place of vm4, which had settings of its own: queues: adds far; queues: removes a",
		"x y z vm4 new": "a,one a,two a far a |",
	} {
		var bare plan.Hosts
		for name := range strings.FieldsSeq(names) {
			bare = append(bare, plan.Host{Name: name})
		}
		given, warnings, err := testkit.Must(Read(bare)).Restore(saved)
		got := ""
		for _, h := range bare {
			got += parse(given[h.Name].Text).only("queues")[0].value.Value + " "
		}
		got += "|" + strings.Join(warnings, "")
		if got != want || err != nil {
			t.Errorf("%s: %s, %v", names, got, err)
		}
	}
	if given, _, _ := testkit.Must(Read(plan.Hosts{{Name: "x", Facts: plan.Facts{Settings: "workers: 1"}}})).Restore(saved); len(given) > 0 {
		t.Errorf("a host with settings gets %v", given)
	}
	for _, damaged := range []string{"", "{}", `{"hosts":[{"file":1}]}`, `{"files":["["],"hosts":[{}]}`} {
		if _, _, err := (Hosts{}).Restore([]byte(damaged)); err == nil {
			t.Errorf("%q is accepted", damaged)
		}
	}
}

func TestAFurtherHostDoesNotGetTheOwnSettingsOfAnother(t *testing.T) {
	t.Parallel()
	all := append(installed("queues: a", "queues: a,own", "queues: a", "queues: a"), plan.Host{Name: "vm4"})
	given := testkit.Must(Read(all)).ForNewHosts()
	if got := parse(given["vm4"].Text); len(given) != 1 || got.String() != "queues: a\n" {
		t.Errorf("got %v", given)
	}
}
