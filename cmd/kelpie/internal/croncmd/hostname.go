package croncmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/statedir"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// When the name of a machine changes, the agent cannot always tell whether the machine was renamed or is a clone.
// With "kelpie cron host", an operator decides that. The command only writes the chosen name into the agent's state
// folder, where a running agent finds it within seconds.

const hostHelp = `Say which host this machine is in Kelpie, after its name has changed. Run it on that machine, as the
user of the agent.

The former name confirms a rename: the lines keep their schedules, their history and their pauses.
A running agent applies that within seconds.

The present name makes the machine a new host, as is right for a clone. It has no history and no
pauses. A running agent applies that once none of its lines runs, or when you restart it.`

// ownStateFolder returns the folder of an agent without --name.
func ownStateFolder() (string, error) {
	if folder := os.Getenv("STATE_DIRECTORY"); folder != "" {
		return folder, nil
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", cli.Errorf(cli.ExitConfig, "in a container, add --name; or else set STATE_DIRECTORY", "there is no folder for the state: %w", err)
	}
	return filepath.Join(cache, unit.Name), nil
}

// stateOfAgent returns the state folder for a command that an operator runs beside the agent.
func stateOfAgent() statedir.Dir {
	folder, _ := ownStateFolder() // without one there is no record, and nothing can be written
	if _, err := os.ReadDir(unit.StateFolder); err == nil {
		folder = cmp.Or(os.Getenv("STATE_DIRECTORY"), unit.StateFolder)
	}
	return statedir.Dir{Path: folder}
}

func newHostCommand() *cobra.Command {
	return &cobra.Command{
		Use: "host NAME", Short: "Say which host a renamed or cloned machine is", Long: hostHelp,
		Example: "  kelpie cron host db1", Args: cli.ExactArgs(1, "the name of the host"),
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			present, _ := os.Hostname() // an agent does not start without one
			name, state := args[0], stateOfAgent()
			if state.DecidedAt().IsZero() {
				return cli.Errorf(cli.ExitConfig, "if the agent runs as another user or with STATE_DIRECTORY, run this command in the same way",
					"no agent has recorded a host name in %s", state.Path)
			}
			known := state.Host(present)
			isOwnName := name == known.Name || name == present
			if !isOwnName || jobdata.CheckName("queue", cronqueue.Of(name)) != nil {
				return cli.Errorf(cli.ExitConfig, "give one of these two names",
					"this machine is called %s, and %s has recorded it as %s, so it cannot be %q", present, state.Path, known.Name, name)
			}
			if err := state.Decide(name, present); err != nil {
				return fmt.Errorf("%s: %w", state.Path, cli.FileError(err))
			}
			text := fmt.Sprintf("This machine is the host %s, with its schedules and pauses.\n", name)
			if name != known.Name {
				text = fmt.Sprintf("This machine is the new host %s. The pauses of %s no longer apply, and the agent's token must allow the queue %s.\n"+
					"If no machine is %[2]s any more: kelpie schedules remove --host %[2]s\n", name, known.Name, cronqueue.Of(name))
			}
			_, err := fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		}),
	}
}
