package clusterctl

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
)

// The health check of a container, or a script, needs a command whose exit code says whether the local node works.
// "kelpie health" requests the node's /readyz page (or /livez, with --live) and turns the answer into an exit code.
// It does not connect to Redis. It reads the node's address from the same configuration file as the node, so it
// usually needs no flags.

const (
	defaultHTTP = "127.0.0.1:9746" // where a node that was installed from a package listens
	maxHealth   = 64 << 10         // the most bytes of an answer that are read
)

// HealthTimeout is how long "kelpie health" waits for the node. Tests change it.
var HealthTimeout = 2 * time.Second

// health is the JSON with which a node answers /readyz and /livez.
type health struct {
	Status string `json:"status"`
	Reason string `json:"reason,omitempty"`
}

// NewHealth returns "kelpie health".
func NewHealth() *cobra.Command {
	var live, asJSON bool
	var file, cert string
	address := defaultHTTP
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Ask the node on this machine whether it takes jobs",
		Long: `Ask the node on this machine whether it takes jobs, for the health check of a
container and for scripts. The node must serve HTTP (kelpie node --http). A Python or
TypeScript worker answers too, at its KELPIE_HEALTH. The answer is on stdout.
Exit 0 if the node is healthy, 1 if not, 69 if there is no answer within 2 s.

With --live it asks only whether the process answers. Use that to decide about a restart:
without Redis a node takes no jobs, and a restart does not help.

It asks over HTTPS if the node has a certificate. It does not verify the certificate; "kelpie
doctor" checks its dates.

The JSON is {status, reason (why not)}.`,
		Example: `  kelpie health
  kelpie health --live --http :9747
  until kelpie health; do sleep 1; done`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			if _, err := config.ReadSettings(cmd.Flags(), NewHealth().Flags(), file, "http"); err != nil {
				return err
			}
			// An error is ignored here, because GetHealth also finds a node that uses HTTPS. That only takes a
			// second request.
			_, _ = config.ReadSettings(cmd.Flags(), NewHealth().Flags(), file, "http-cert")
			page := "/readyz"
			if live {
				page = "/livez"
			}
			return checkHealth(cmd, nearby(address), page, cert != "", cli.NewOutput(cmd, asJSON))
		}),
	}
	cmd.Flags().Var(cli.ValueFlag(&address, "HOST:PORT", defaultHTTP, parseHostPort), "http",
		"HTTP address of the node (its --http setting)")
	cmd.Flags().StringVar(&cert, "http-cert", "", "certificate `FILE` of the node (its --http-cert setting): ask over HTTPS")
	config.AddFlag(cmd, &file)
	cmd.Flags().BoolVar(&live, "live", false, "ask only whether the process answers")
	cli.JSONFlag(cmd, &asJSON, "a JSON object")
	return cmd
}

func parseHostPort(s string) (string, error) {
	if s == "off" {
		return "", errors.New("must be HOST:PORT: a node without HTTP cannot be asked")
	}
	_, port, err := net.SplitHostPort(s)
	if n, e := strconv.ParseUint(port, 10, 16); err != nil || e != nil || n == 0 {
		return "", errors.New("must be HOST:PORT")
	}
	return s, nil
}

// nearby returns the address at which a node can be reached from its own machine. If the node listens on all
// addresses, that is the loopback address.
func nearby(address string) string {
	host, port, _ := net.SplitHostPort(address) // parseHostPort has checked the address
	switch ip, err := netip.ParseAddr(host); {
	case host == "", err == nil && ip == netip.IPv4Unspecified():
		host = "127.0.0.1"
	case err == nil && ip.IsUnspecified():
		host = "::1"
	}
	return net.JoinHostPort(host, port)
}

func checkHealth(cmd *cobra.Command, address, page string, useTLS bool, out *cli.Output) error {
	healthy, state, err := askHealth(cmd.Context(), address, page, useTLS)
	if err != nil {
		return err
	}
	err = out.Result(state, cli.OneLine(strings.TrimSuffix(state.Status+": "+state.Reason, ": ")))
	if err == nil && !healthy {
		return cli.Printed(cli.Failedf("%s", state.Status))
	}
	return err
}

func askHealth(ctx context.Context, address, page string, useTLS bool) (healthy bool, state health, err error) {
	ctx, cancel := context.WithTimeout(ctx, HealthTimeout)
	defer cancel()
	answer, err := connect.GetHealth(ctx, address, page, useTLS)
	if err != nil {
		return false, state, cli.Errorf(cli.ExitUnreachable, "does a node run there, with --http?", "no node answers at %s: %s", address, connect.WhyNoAnswer(err))
	}
	defer func() { _ = answer.Body.Close() }()
	if json.NewDecoder(io.LimitReader(answer.Body, maxHealth)).Decode(&state) != nil || state.Status == "" {
		return false, state, cli.WithHint("--http names another address", cli.Failedf("the program at %s is not a node of Kelpie (%s)", address, answer.Status))
	}
	return answer.StatusCode == http.StatusOK, state, nil
}
