package table

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/files"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func host(name string) Host {
	return Host{Name: name, OnlyTest: true, KnowsBoots: true, PAM: program.PAM{Etc: "/no/etc"}, LookUp: func(name string) (program.User, error) {
		if id, ok := map[string]int{"root": 0, "deploy": 54321, "www-data": 33, "postgres": 105}[name]; ok {
			return program.User{ID: id}, nil
		}
		return program.User{}, fmt.Errorf("%w %q", program.ErrNoUser, name)
	}}
}

func file(path, text string) files.File {
	return files.File{Path: path, RealPath: path, Text: []byte(text)}
}

func describe(lines []Line) string {
	var all []string
	for _, l := range lines {
		if l.State == Runs {
			all = append(all, l.Schedule+" in "+l.Queue)
		} else {
			all = append(all, strings.TrimSpace(string(l.State)+" "+l.Fault))
		}
	}
	return strings.Join(all, "; ")
}

func TestOneFileGivesEachHostItsLines(t *testing.T) {
	t.Parallel()
	look := Look{Zone: "Europe/Berlin", Files: []files.File{file("/cron.d/fleet", string(testkit.Must(os.ReadFile("../testdata/cron.d/fleet"))))}}
	for name, want := range map[string]string{
		"web2": "fleet.clean-tmp-9a74.web2 in kelpie.cron.web2; elsewhere; fleet.warm-cache-79d1.web2 in kelpie.cron.web2; invoices in kelpie.cron; fleet.follow-feed-cad4.web2 in kelpie.cron.web2",
		"db1":  "fleet.clean-tmp-9a74.db1 in kelpie.cron.db1; backup.db1 in kelpie.cron.db1; elsewhere; invoices in kelpie.cron; fleet.follow-feed-cad4.db1 in kelpie.cron.db1",
	} {
		if lines := host(name).Lines(look); describe(lines) != want || lines[0].Zone != "Europe/Berlin" {
			t.Errorf("%s: %s in %s", name, describe(lines), lines[0].Zone)
		}
	}
}

func TestWhatKeepsALineFromRunning(t *testing.T) {
	t.Parallel()
	system := func(text string) []files.File { return []files.File{file("/k/cron.d/a", text)} }
	named := func(options string) string { return "# kelpie: " + options + "\n@daily root x\n" }
	for name, tt := range map[string]struct {
		own, ofCron []files.File
		want        string
	}{
		"a missing user column":           {own: system("@daily /opt/x --all"), want: "belongs into the folder crontabs"},
		"an unknown user on another host": {own: system("# kelpie: on=db1\n@daily oracle x"), want: "elsewhere"},
		"a name twice":                    {own: system(named("name=b") + named("name=b")), want: "b.web1 in kelpie.cron.web1; bad the line at /k/cron.d/a:2"},
		"a name for each host":            {own: system(named("name=b on=db1") + named("name=b on=web1")), want: "elsewhere; b.web1"},
		"the name of the faults":          {own: system(named("name=crontab")), want: "is reserved"},
		"a boot of any host":              {own: system("# kelpie: name=a on=any\n@reboot root x"), want: "cannot have on=any"},
		"a long name":                     {own: system(named("name=" + strings.Repeat("a", 96))), want: "too long"},
		"too many lines":                  {own: system(strings.Repeat("@daily root x\n", 1000)), want: "web1; bad a host can have at most 999"},
		"a personal file of a stranger":   {own: []files.File{{Path: "/k/crontabs/deploy", Owner: 33}}, want: "belongs neither to root"},
		"a personal file of its user":     {own: []files.File{{Path: "/k/crontabs/deploy", Owner: 54321, Text: []byte("@daily x")}}, want: "deploy.x-"},
		"a personal file without a user":  {own: []files.File{file("/k/crontabs/shop", "")}, want: "must be named after its user"},
		"cron has it in another form": {
			own: system("@daily deploy x"), ofCron: []files.File{file("/var/spool/cron/crontabs/deploy", "00 0 * * *  x ")}, want: "cron the line is also in /var/spool",
		},
		"cron runs it at other times": {own: system("@daily root x"), ofCron: []files.File{file("/etc/cron.d/a", "@weekly root x\n@reboot root x")}, want: "in kelpie.cron.web1"},
		"it has not moved yet":        {own: system("@daily root x"), ofCron: system("@daily root x"), want: "in kelpie.cron.web1"},
	} {
		got := describe(host("web1").Lines(Look{Zone: "UTC", Files: tt.own, OfCron: tt.ofCron}))
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: %.300s, want %q", name, got, tt.want)
		}
	}
}

func TestNoLineOfARefusedFileRuns(t *testing.T) {
	t.Parallel()
	h := host("web1")
	h.OnlyTest = false
	got := describe(h.Lines(Look{Zone: "UTC", Files: []files.File{{Path: "/a", Text: []byte("@daily x"), Fault: "is refused"}}}))
	if got != "bad is refused" {
		t.Error(got)
	}
}
