package chaos

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

const (
	eventsLoad = `for i in $(seq 60); do
  until (for port in $KELPIE_PORTS; do curl -sf -m 2 --noproxy '*' -X POST "127.0.0.1:$port/events/e$i" && exit; done; exit 1); do sleep 0.2; done
  sleep 0.2
done`
	eventsCheck = `for i in $(seq 60); do grep -qx "ran ada e$i" "$KELPIE_CHAOS_DIR/ran" || { echo "e$i has not run"; exit 1; }; done
! grep EMPTY "$KELPIE_CHAOS_DIR/ran"`
)

// The releases come from test/examples/hookd.
func TestADeployFailsOnlyIfItChangesAJobCarelessly(t *testing.T) {
	needClients(t)
	built := filepath.Join(t.TempDir(), "hookd")
	build(t, "go", "build", "-o", built, "../hookd")
	program := testkit.Must(os.ReadFile(built))
	for next, why := range map[string]string{
		"retyped": "cannot unmarshal string", "renamed": `lacks the job's field "event"`, "new-kind": "after the upgrade, jobs wait that nobody runs",
		"retyped-well": "", "renamed-well": "", "new-kind-well": "",
	} {
		t.Run(next, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for name, text := range map[string]string{"first": string(program) + "first", next: string(program) + next, "load.sh": eventsLoad, "check.sh": eventsCheck} {
				testkit.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
			}
			const listen = ` -listen 127.0.0.1:$PORT'`
			command := "kelpie chaos app --node './first" + listen + " --upgrade-to './" + next + listen + " --load 'sh load.sh' --check 'sh check.sh'"
			report := readReport(t, runIn(t, dir, command, "kill,stop,repeat", min(len(why), 1)))
			if !strings.Contains(strings.Join(report.Why, "\n"), why) || report.Rollback == nil {
				t.Errorf("the reasons are %q, want %q; the rollback is %+v", report.Why, why, report.Rollback)
			}
		})
	}
}
