package connect

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Actor returns the name of this command in the audit log: cli:USER@HOST. Under sudo, USER is
// the user who called sudo.
func Actor() string {
	name := strconv.Itoa(os.Getuid())
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	host, _ := os.Hostname() // the user alone is still of use
	return "cli:" + cmp.Or(os.Getenv("SUDO_USER"), name) + "@" + host
}

// Record writes actions to the audit log. They have happened, so an error is only a warning.
func Record(cmd *cobra.Command, c *queue.Client, acts ...store.Act) {
	for _, a := range acts {
		if err := c.Store().Record(store.WithActor(cmd.Context(), Actor()), a); err != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: this action is missing in the audit log:", RedisMessage(err))
			return
		}
	}
}
