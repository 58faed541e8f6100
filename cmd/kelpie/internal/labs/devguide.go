package labs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/labs/devredis"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie dev" picks free ports, so its user must be told where Redis and the API are. For a person it prints a
// short guide, with commands to paste into another terminal. For a test it prints one line of JSON (--json). Either
// appears only when the node is ready, so that a test can read the line and begin at once.

// devAddresses is the JSON of "kelpie dev".
type devAddresses struct {
	API     string `json:"api"`
	Redis   string `json:"redis"`
	Prefix  string `json:"prefix"`
	Version string `json:"version"`
}

// announce waits until the node takes jobs, and then prints the guide or the JSON. It receives the address of the
// node's HTTP server from listens.
func (f *devFlags) announce(ctx context.Context, cmd *cobra.Command, s *devredis.Store, n *node.Node, listens <-chan string) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for n.Status().Stage != node.Working {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
	g := f.guide(s, <-listens)
	if f.json {
		return cli.NewOutput(cmd, true).PrintJSON(devAddresses{g.url(), s.URL, f.prefix, f.config.Version})
	}
	g.program = pathOfProgram()
	return g.print(cmd.OutOrStdout())
}

// pathOfProgram returns the quoted path of this program if "kelpie" is not on the PATH, as under "make dev".
// Otherwise it returns "".
func pathOfProgram() string {
	path, err := os.Executable()
	if _, missing := exec.LookPath("kelpie"); err != nil || missing == nil {
		return ""
	}
	return cli.ShellQuote(path)
}

// devGuide is what the command prints at the start.
type devGuide struct {
	program string // "" for kelpie on the PATH
	redis   string // URL of the store
	store   string // the name and version of Redis
	detail  string // what this Redis keeps on disk
	keep    string // folder of the jobs, "" if they are deleted at the end
	prefix  string // "" for the default one
	queue   string // the flag -q for the example; "" for the default queue
	http    string // host:port
	api     string // URL at which the API needs no token, "" if there is none
	idle    bool   // the node runs no jobs
}

// url returns the address of the API and the dashboard.
func (g devGuide) url() string { return cmp.Or(g.api, "http://"+g.http) }

func (f *devFlags) guide(s *devredis.Store, address string) devGuide {
	c := f.config
	c.HTTP = address
	g := devGuide{redis: s.URL, store: s.Name, detail: s.Detail, keep: f.keep, http: address, api: openURL(c)}
	g.idle = c.Workers == node.NoWorkers
	if f.prefix != defaultPrefix {
		g.prefix = f.prefix
	}
	if q := c.Queues; len(q) > 0 && q[0].Name != queue.DefaultQueue {
		g.queue = "-q " + q[0].Name + " "
	}
	return g
}

// openURL returns the URL at which the API needs no token, or "".
func openURL(c node.Config) string {
	address := c.HTTP
	if host, port, _ := net.SplitHostPort(address); host == "" || net.ParseIP(host).IsUnspecified() {
		address = "127.0.0.1:" + port
	}
	if !c.HTTPOpen || !access.IsLoopback(address) {
		return ""
	}
	return "http://" + address
}

// print writes the guide. Only lines to be typed are indented.
func (g devGuide) print(w io.Writer) error {
	jobs := "Jobs are deleted when this process ends. --keep FOLDER keeps them."
	if g.keep != "" {
		jobs = "Jobs are kept in " + g.keep + ". A crash of the machine can lose those of the last two seconds."
	} else if g.store == "miniredis" {
		jobs = "Jobs are deleted when this process ends. With a redis-server or valkey-server on the PATH, --keep FOLDER keeps them."
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Dashboard: %s/\n", g.url())
	fmt.Fprintf(&b, "Store: %s at %s, %s.\n%s\n", g.store, g.redis, g.detail, jobs)
	kinds := "kinds echo, sleep, fail, split and webhook (also to this machine)"
	if g.idle {
		kinds = "workers off"
	}
	fmt.Fprintf(&b, "Node: %s, metrics at http://%s/metrics.\n", kinds, g.http)
	fmt.Fprintf(&b, "\nIn another terminal:\n\n  export KELPIE_REDIS=%s\n", g.redis)
	if g.prefix != "" {
		fmt.Fprintf(&b, "  export KELPIE_PREFIX=%s\n", g.prefix)
	}
	if g.api != "" {
		fmt.Fprintf(&b, "  export KELPIE_API=%s\n", g.api)
	}
	if !g.idle {
		fmt.Fprintf(&b, "  %s enqueue %s-k echo '\"hello\"'\n", cmp.Or(g.program, "kelpie"), g.queue)
	}
	b.WriteString("\n\"kelpie dev --help\" has more to try. Ctrl-C ends it. The log follows on stderr.\n")
	_, err := io.WriteString(w, b.String())
	return err
}

// devSamples returns the part of the help with commands that run the sample kinds.
func devSamples() string {
	return `

Try these in another terminal, after the export lines that it prints:

  kelpie enqueue -k echo --delay 10s '"ten seconds later"'
  kelpie enqueue -k sleep '{"ms":5000}'
  kelpie enqueue -k fail --max-attempts 1
  kelpie dead list
  curl $KELPIE_API/v1/queues

Run a flow, and watch it in the dashboard:

  echo '` + strings.Join(sampleFlow(), "\n  ") + `' |
  kelpie flows start --file - | xargs kelpie flows wait`
}
