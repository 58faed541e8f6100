package main

import (
	"context"
	"database/sql"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// docs/guides/schedules.md and docs/reference/go.md show these two functions.

func loadSchedules(ctx context.Context, db *sql.DB, n *node.Node) error {
	rows, err := db.QueryContext(ctx, "SELECT name, cron FROM report_schedules")
	if err != nil {
		return err
	}
	defer rows.Close()
	var schedules []queue.Schedule
	for rows.Next() {
		var name, cron string
		if err := rows.Scan(&name, &cron); err != nil {
			return err
		}
		s := queue.Schedule{Name: name, Cron: cron, Job: queue.Define[string]("report").Must(name)}
		if err := s.Check(); err != nil {
			slog.Error("this report has no schedule", "name", name, "error", err)
			continue
		}
		schedules = append(schedules, s)
	}
	if err := rows.Err(); err != nil {
		return err // a part of the rows would remove the other schedules
	}
	return n.ReloadSchedules("reports", time.Now().UTC().Format(time.RFC3339), schedules)
}

func setWorkers(n *node.Node, config node.Config, workers int) error {
	settings := config.Settings()
	settings.Workers = workers
	return n.Reload(settings)
}

func TestARunningNodeFollowsATableAndNewSettings(t *testing.T) {
	config := node.Config{Redis: redistest.Dedicated(t).URL(), Gossip: "off", Logger: slog.New(slog.DiscardHandler)}
	n, ctx := testkit.Must(node.New(config)), t.Context()
	client := testkit.Must(n.Client())
	db := testkit.Must(sql.Open("sqlite", filepath.Join(t.TempDir(), "db")))
	defer db.Close()
	change := func(statement string) {
		testkit.Must(db.Exec(statement))
		testkit.Check(t, loadSchedules(ctx, db, n))
	}
	expect := func(want string) {
		testkit.Eventually(t, "the schedules are "+want, func() bool {
			var names []string
			for _, s := range testkit.Must(client.Schedules(ctx)) {
				names = append(names, s.Name)
			}
			return strings.Join(names, " ") == want
		})
	}
	change(`CREATE TABLE report_schedules (name, cron); INSERT INTO report_schedules VALUES ('sales', '@daily'), ('bad', '61 * * * *')`)
	testkit.Check(t, n.Start(ctx))
	defer func() { testkit.Check(t, n.Stop(ctx)) }()
	expect("sales")
	change(`UPDATE report_schedules SET name = 'stock' WHERE name = 'sales'`)
	expect("stock")

	testkit.Check(t, setWorkers(n, config, 3))
	if workers := n.Status().Workers; workers != 3 {
		t.Errorf("the node has %d workers", workers)
	}
}
