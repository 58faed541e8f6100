package connect

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// actor returns the name of this command in the audit log: cli:USER@HOST. Under sudo, USER is
// the user who called sudo.
func actor() string {
	name := strconv.Itoa(os.Getuid())
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	host, _ := os.Hostname() // the user alone is still of use
	return "cli:" + cmp.Or(os.Getenv("SUDO_USER"), name) + "@" + host
}

// Operator acts in the name of the user. An error of the audit log is only a warning.
func Operator(cmd *cobra.Command, c *queue.Client) admin.Operator {
	return admin.Operator{Client: c, Name: actor(), Recorded: func(_ []store.AuditEntry, err error) {
		if err != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: this action is missing in the audit log:", RedisMessage(err))
		}
	}}
}
