package differential

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

var umaskSetting = regexp.MustCompile(`(?m)^UMASK\b.*`)

// The user daemon has a group of its own, and nobody has not. The account masked sets a umask in its comment.
func TestDebiansCronAndKelpieSetTheSameUmask(t *testing.T) {
	testkit.Slow(t)
	const rule = "session optional pam_umask.so"
	for name, tt := range map[string]struct{ setting, rule string }{
		"as shipped":             {},
		"hardened":               {"UMASK 027", ""},
		"with the module":        {"UMASK\t027", rule},
		"with a value":           {"UMASK 027", rule + " umask=0026"},
		"with usergroups":        {"UMASK 077", rule + " usergroups"},
		"without usergroups":     {"UMASK 027", rule + " nousergroups"},
		"with an invalid number": {"UMASK strict", rule},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			read := func(path string) string { return string(testkit.Must(os.ReadFile(path))) }
			if tt.setting != "" {
				h.write("/etc/login.defs", umaskSetting.ReplaceAllString(read("/etc/login.defs"), "")+"\n"+tt.setting+"\n")
			}
			h.write("/etc/pam.d/cron", read("/etc/pam.d/cron")+"\n"+tt.rule+"\n")
			h.write("/etc/passwd", read("/etc/passwd")+"masked:*:4711:1:A name,,,,umask=0037:/:/bin/sh\n")

			users := []string{"root", "daemon", "nobody", "masked"}
			text := "SHELL=" + h.shell + "\nMAILTO=\"\"\n"
			for _, user := range users {
				text += fmt.Sprintf("LINE=%s\n@reboot %[1]s x\n", user) // cron starts these at once, and not at the next minute
			}
			h.write("/etc/cron.d/umask", text)
			h.compare([]string{"/etc/cron.d/umask"}, len(users))
		})
	}
}
