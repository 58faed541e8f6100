package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/outboxcmd"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// An outbox is a table in the application's database whose rows a node turns into jobs. If that relay stops, the
// application notices nothing, because its inserts still succeed. So "kelpie doctor" connects to the database of
// each configured outbox. It checks the table and the rights, looks for old or bad rows, and checks that some node
// relays the outbox.

// outboxChecks returns a separate check for each outbox, so that a database that does not answer delays no other
// database's check.
func (d *doctor) outboxChecks() (all []doctorCheck) {
	boxes, _, err := d.Outboxes.Open() // each check closes its own database
	if err != nil {
		return []doctorCheck{{"outbox", func(context.Context) []finding { return []finding{errorFinding(err)} }}}
	}
	for _, o := range boxes {
		all = append(all, doctorCheck{"outbox", func(ctx context.Context) []finding {
			defer o.DB.Close()
			return append(checkOutbox(ctx, o), judgeRelays(o.Name, d.nodes)...)
		}})
	}
	return all
}

func checkOutbox(ctx context.Context, o outboxcmd.Outbox) (all []finding) {
	if err := o.Connect(ctx); err != nil {
		return []finding{errorFinding(err)}
	}
	if err := o.Table.Check(ctx, o.DB); err != nil {
		return []finding{errorFinding(o.Explain(err))}
	}
	var mode string
	if o.Dialect == outbox.SQLite && o.DB.QueryRowContext(ctx, "PRAGMA journal_mode").Scan(&mode) == nil && mode != "wal" {
		all = append(all, warn("run PRAGMA journal_mode=WAL on it once", "%s is not in WAL mode, so the polls of a relay block the commits of the application", o.Name))
	}
	s, err := o.Table.Status(ctx, o.DB)
	if err != nil {
		return append(all, errorFinding(o.Explain(err)))
	}
	if oldest := time.Duration(s.OldestMS) * time.Millisecond; oldest >= overview.OutboxAfter {
		all = append(all, warn("start a node with this outbox, or look at its log; rows also wait while their queue is full or their id is reserved", "%s has %s, and the oldest has waited for %s",
			o.Name, cli.Plural(int(s.Pending), "pending row", "pending rows"), cli.RoughDuration(oldest)))
	}
	if s.Bad > 0 {
		all = append(all, warn(overview.AdviceBadRows(o.Name), "%s has %s", o.Name, cli.Plural(int(s.Bad), "bad row", "bad rows")))
	}
	if s.Held > 0 {
		all = append(all, warn(`correct or delete the bad rows whose error begins with "blocks group"`, "%s holds back %s behind bad rows of strict groups, the oldest for %s",
			o.Name, cli.Plural(int(s.Held), "row", "rows"), cli.FormatDuration(time.Duration(s.HeldMS)*time.Millisecond)))
	}
	for _, warning := range s.Warnings {
		what, remedy, _ := strings.Cut(warning, ": ")
		all = append(all, warn(remedy, "%s: %s", o.Name, what))
	}
	if len(all) == 0 {
		all = append(all, fine("%s has the table and the rights, and no old or bad rows", o.Name))
	}
	return all
}

// judgeRelays reports which nodes relay the named outbox, and warns if nodes run but none of them does.
func judgeRelays(name string, nodes []nodestore.NodeInfo) []finding {
	var names []string
	for _, n := range nodes {
		if slices.ContainsFunc(n.Outboxes, func(o nodestore.OutboxInfo) bool { return o.Name == name }) {
			names = append(names, n.Name)
		}
	}
	switch {
	case len(names) > 0:
		return []finding{fine("%s is relayed by %s", name, cli.FirstOf(names))}
	case len(nodes) > 0:
		return []finding{warn("restart two or three nodes with the setting outbox", "no node relays %s", name)}
	}
	return nil
}
