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

// When somebody pauses a queue or retries jobs from the command line, the audit log in Redis should say who did it.
// The command line has no token with a name, so the name is made from the user and the host. Commands get an
// Operator here, which carries out such actions and records them under that name.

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

// Operator returns an admin.Operator that acts in the name of the user. If an action succeeds but cannot be written
// to the audit log, it only prints a warning.
func Operator(cmd *cobra.Command, c *queue.Client) admin.Operator {
	return admin.Operator{Client: c, Name: actor(), Recorded: func(_ []store.AuditEntry, err error) {
		if err != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: this action is missing in the audit log:", RedisMessage(err))
		}
	}}
}
