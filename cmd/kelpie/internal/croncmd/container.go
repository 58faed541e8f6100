package croncmd

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/node/command"
)

// outsideProcess1 returns a command body that calls runAgent. As process 1 of a container it starts the agent as a
// child instead. Crontab entries write to /proc/1/fd/1 to reach the container's log, but the agent hides its files
// in /proc from them, to protect its token.
func outsideProcess1(runAgent cli.RunFunc) cli.RunFunc {
	return func(cmd *cobra.Command, paths []string) error {
		if os.Getpid() != 1 {
			return runAgent(cmd, paths)
		}
		code, err := program.RunAsInit()
		switch {
		case err != nil: // as in a container without /proc
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: the agent stays process 1, so its lines may be unable to write to /proc/1/fd:", err)
			defer cli.Background(command.Reap)()
			return runAgent(cmd, paths)
		case code != cli.ExitOK:
			return cli.Printed(cli.WithCode(code, errors.New("the agent has failed")))
		}
		return nil
	}
}
