package nodecmd

import (
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Most settings of a node are flags, so "kelpie config print" and "kelpie config example" generate their text from
// the flags. Three settings exist only in the configuration file: the schedules, the limits of queues, and the app,
// which is the name of the application that owns them. This file supplies what the two commands show for these
// three.

// appSettings returns the app, the schedules and the limits as rows for "kelpie config print". It returns nil if
// the file has none of them.
func appSettings(c node.Config) []settingView {
	if c.App == "" {
		return nil
	}
	names := strings.Join(cli.Map(c.Schedules, func(s queue.Schedule) string { return s.Name }), ",")
	all := []settingView{{"app", scheduler.AppOf(c.App), cli.FromFile}, {"schedules", names, cli.FromFile}}
	for _, q := range slices.Sorted(maps.Keys(c.Limits)) {
		for _, s := range store.Settings {
			if text := s.Text(c.Limits[q]); text != "" {
				all = append(all, settingView{"limits." + q + "." + s.Name, text, cli.FromFile})
			}
		}
	}
	return all
}

// exampleApp is the last section of the file that "kelpie config example" prints.
var exampleApp = `

## Schedules and limits

# The application that owns the schedules and limits. Of all live nodes of an app, the one
# with the newest file decides them. With the default, all that a live node declares is in
# force. Give files with different schedules or limits different apps.
# Default: kelpie. Can be changed by a reload.
#app: kelpie

# Jobs that start at the times of a cron expression. The keys of a schedule are name,
# payload, and the flags of "kelpie schedules set". [] removes all schedules of the app.
# Default: none. Can be changed by a reload.
#schedules:
#  - name: nightly
#    cron: "30 2 * * *"
#    zone: Europe/Berlin
#    kind: report.build
#    payload: {name: daily}

# Limits of queues, over all nodes. {} removes all limits of the app. The keys of a queue are
# ` + strings.Join(store.SettingNames(), ", ") + `.
# Default: none. Can be changed by a reload.
#limits:
#  mail:
#    limit: 20
#    rate: 50/s
#    capacity: 100000
`
