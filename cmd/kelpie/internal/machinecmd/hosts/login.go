package hosts

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
)

// Every command that works on the hosts must know which hosts those are, and how to log in there. The operator says
// so with --hosts (or KELPIE_MACHINES), --ssh and --sudo. Login defines these flags once for all such commands,
// checks them, and turns them into an Operator and a list of hosts.

const (
	hostsVariable = "KELPIE_MACHINES"
	machinesFile  = "/etc/kelpie-redis/machines"
)

// Login holds the flags that say how to reach the hosts.
type Login struct {
	Hosts string
	ssh   string
	sudo  bool
}

// AddFlags adds --hosts, --ssh and --sudo.
func (l *Login) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.Hosts, "hosts", "", "the three machines and then further nodes, as `HOSTS` such as vm1,vm2,vm3 (default: the variable "+hostsVariable+")")
	cli.CommandLineOnly(cmd, "hosts")
	l.AddSSHFlags(cmd)
}

// AddSSHFlags adds --ssh and --sudo.
func (l *Login) AddSSHFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.ssh, "ssh", "", "`COMMAND` that reaches a host, such as \"ssh -F FILE\" (default ssh)")
	cmd.Flags().BoolVar(&l.sudo, "sudo", false, "use sudo on the hosts, if the login is not root")
}

// Targets returns the hosts as the operator has named them.
func (l *Login) Targets() []string {
	return strings.FieldsFunc(cmp.Or(l.Hosts, os.Getenv(hostsVariable)), func(r rune) bool { return strings.ContainsRune(", \t\r\n", r) })
}

// Open checks the flags, and returns an Operator and the hosts. It does not connect yet. If no hosts are named and
// this computer belongs to an installation, the hosts are the three machines of that installation.
func (l *Login) Open(cmd *cobra.Command) (*Operator, plan.Hosts, error) {
	if known, err := os.ReadFile(machinesFile); err == nil && len(l.Targets()) == 0 {
		l.Hosts = string(known)
	}
	return l.open(cmd, ParseHosts)
}

// OpenAny is like Open, but accepts fewer than three hosts, and has no default for them.
func (l *Login) OpenAny(cmd *cobra.Command) (*Operator, plan.Hosts, error) {
	return l.open(cmd, ParseAny)
}

func (l *Login) open(cmd *cobra.Command, parse func([]string) (plan.Hosts, error)) (*Operator, plan.Hosts, error) {
	if len(l.Targets()) == 0 {
		return nil, nil, cli.Errorf(cli.ExitUsage, "add --hosts vm1,vm2,vm3, or set "+hostsVariable, "%s: the hosts are missing", cmd.CommandPath())
	}
	all, err := parse(l.Targets())
	if err != nil {
		return nil, nil, cli.Usagef("%w", err)
	}
	ssh, _, err := cli.SplitWords(cmp.Or(strings.TrimSpace(l.ssh), "ssh"))
	if err != nil {
		return nil, nil, cli.Usagef("--ssh: %w", err)
	}
	if _, err := exec.LookPath(ssh[0]); err != nil {
		return nil, nil, cli.Errorf(cli.ExitUsage, "install the client of OpenSSH, or correct --ssh", "the program %s is missing", ssh[0])
	}
	return &Operator{SSH: remote.NewSSH(ssh), Sudo: l.sudo, Progress: cmd.ErrOrStderr()}, all, nil
}

// OpenOrLocal is like Open if the operator has named hosts. Otherwise it returns this computer as the only host,
// which needs no SSH. For that, IsOnHost must be true.
func (l *Login) OpenOrLocal(cmd *cobra.Command) (*Operator, plan.Hosts, error) {
	if len(l.Targets()) > 0 {
		return l.Open(cmd)
	}
	if !IsOnHost() {
		return nil, nil, cli.Errorf(cli.ExitUsage, "add --hosts vm1,vm2,vm3, set "+hostsVariable+", or run this as root on one of them", "%s: the hosts are missing", cmd.CommandPath())
	}
	return &Operator{Progress: cmd.ErrOrStderr()}, plan.Hosts{{IsServer: true}}, nil
}

// IsOnHost reports whether this program runs as root on a host of an installation.
func IsOnHost() bool {
	_, err := os.Stat(filepath.Dir(machinesFile))
	return err == nil && os.Geteuid() == 0
}

// HostFlags returns the flags with which a command on another computer reaches the same hosts.
func (l *Login) HostFlags() []string {
	flags := []string{"--hosts", strings.Join(l.Targets(), ",")}
	if l.sudo {
		flags = append(flags, "--sudo")
	}
	return flags
}
