package machinecmd

import (
	"context"
	"net"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/internal/machine"
	notices "github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Normally the nodes send notifications, so nobody would report that no node runs. The keeper, which watches each
// of the three machines, reports that instead, but it may not read the node's settings. So "kelpie machines apply"
// copies the URL of the setting notify into a file for the keeper, with the hidden command that is defined here.

// newShareNotify returns the hidden command that writes the keeper's copy of the URL. If notify names no URL, the
// command removes the copy.
func newShareNotify() *cobra.Command {
	return &cobra.Command{
		Use: "share-notify", Short: "Give the keeper of this machine the URL of the setting notify", Hidden: true, Args: cobra.NoArgs,
		RunE: cli.Run(func(*cobra.Command, []string) error {
			target, http, err := ownNotify()
			if err != nil {
				return err
			}
			var shared machine.Notify
			if target.IsURL() {
				shared.URL = string(target)
				_, shared.HTTPPort, _ = net.SplitHostPort(http) // "" if the node has no HTTP server
			}
			return shared.Write(health.Root() + machine.NotifyFile)
		}),
	}
}

// ownNotify returns the settings notify and http of this machine's node.
func ownNotify() (_ notices.Target, http string, _ error) {
	file, _, err := config.Find(health.Root() + scripts.SettingsFile)
	if file == nil {
		return "", "", err
	}
	flags := nodecmd.New().Flags()
	file.Apply(flags, nodecmd.New().Flags(), "notify", "http")
	return notices.Target(flags.Lookup("notify").Value.(cli.SecretValue).Secret()), flags.Lookup("http").Value.String(), file.Err()
}

// hasNotify reports whether this machine's node has the setting notify.
func hasNotify() bool {
	target, _, _ := ownNotify() // "kelpie doctor" reports faults of the settings
	return target != ""
}

// nodeAnswers tells the keeper whether a node runs at an address. Any HTTP answer counts, because even a node that
// takes no jobs can send a notification.
func nodeAnswers(ctx context.Context, address string) bool {
	answer, err := connect.GetHealth(ctx, address, "/livez", false)
	if err == nil {
		_ = answer.Body.Close()
	}
	return err == nil
}
