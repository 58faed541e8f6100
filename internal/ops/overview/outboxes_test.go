package overview

import "testing"

func TestAdviceNamesTheDatabaseOfAnOutbox(t *testing.T) {
	for name, want := range map[string]string{
		"sqlite:///var/shop.db":        `"kelpie outbox status --outbox sqlite:///var/shop.db"`,
		"sqlite:///var/shop.db#jobs":   `"kelpie outbox status --outbox sqlite:///var/shop.db --outbox-table jobs"`,
		"postgres://db:5432/shop#jobs": `"kelpie outbox status --outbox URL --outbox-table jobs" with the URL of its database`,
		"kelpie_outbox":                `"kelpie outbox status --outbox URL" with the URL of its database`,
	} {
		if got := statusCommand(name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
