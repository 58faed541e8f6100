package cronqueue

import "testing"

func TestOnlyTheQueuesOfLinesCount(t *testing.T) {
	t.Parallel()
	for queue, want := range map[string]struct {
		isOfLines bool
		host      string
	}{
		"kelpie.cron":       {true, ""},
		Of("db1.eu"):        {true, "db1.eu"},
		"kelpie.cron.":      {},
		"kelpie.cronjobs":   {},
		"my.kelpie.cron.a":  {},
		"kelpie.notify.db1": {},
	} {
		if Is(queue) != want.isOfLines || Host(queue) != want.host {
			t.Errorf("%s: %v and %q, want %+v", queue, Is(queue), Host(queue), want)
		}
	}
	if got := HostOfAgent(Agent("db1.eu")) + HostOfAgent("db2:17"); got != "db1.eu" {
		t.Errorf("hosts of agents: %q", got)
	}
}
