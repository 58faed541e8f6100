package redisserver

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Before a Redis can be started, two things must be found: a redis-server or valkey-server that is new enough, and
// a free port. Many test programs run at the same time and compete for ports. So the port is chosen at random, and
// the start is repeated if another process was faster.

// Version is a version of Redis, as its major, minor and patch numbers.
type Version [3]int

// Recommended is the oldest version that keeps all of Kelpie's promises. The
// oldest one that works at all is 6.2.0.
var Recommended = Version{6, 2, 7}

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]) }

// Find returns the first redis-server or valkey-server on the PATH that Kelpie can use. If it finds only unusable
// programs, problem says what is wrong with one of them. If it finds none at all, both results are "".
func Find(ctx context.Context) (program, problem string) {
	return FindIn(ctx, Version{6, 2, 0}, filepath.SplitList(os.Getenv("PATH")))
}

// FindIn looks in these folders for a server of at least this version.
func FindIn(ctx context.Context, oldest Version, folders []string) (program, problem string) {
	for _, name := range []string{"redis-server", "valkey-server"} {
		for _, folder := range folders {
			path, err := exec.LookPath(filepath.Join(folder, name))
			if err != nil || !filepath.IsAbs(path) {
				continue
			}
			if err := Check(ctx, path, oldest); err == nil {
				return path, ""
			} else if problem == "" || !errors.Is(err, errNoVersion) {
				problem = err.Error()
			}
		}
	}
	return "", problem
}

var (
	errNoVersion    = errors.New("it does not report its version")
	versionInBanner = regexp.MustCompile(`\bv=(\d+)\.(\d+)\.(\d+)`)
)

// Check runs a program and returns an error unless it is a server of at least this
// version.
func Check(ctx context.Context, program string, oldest Version) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // a busy machine can take many seconds
	defer cancel()
	banner, err := exec.CommandContext(ctx, program, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s: %w: %w", program, errNoVersion, err)
	}
	version, err := parseBanner(string(banner))
	if err != nil {
		return fmt.Errorf("%s: %w", program, err)
	}
	if slices.Compare(version[:], oldest[:]) < 0 {
		needed := Recommended // whoever must install a newer server should not choose an older one than this
		if slices.Compare(oldest[:], needed[:]) > 0 {
			needed = oldest
		}
		return fmt.Errorf("%s is %s, %s is needed", program, version, needed)
	}
	return nil
}

// parseBanner reads "Redis server v=7.0.15 sha=...".
func parseBanner(banner string) (v Version, err error) {
	m := versionInBanner.FindStringSubmatch(banner)
	if m == nil {
		return v, errNoVersion
	}
	for i, digits := range m[1:] {
		if v[i], err = strconv.Atoi(digits); err != nil {
			return v, err
		}
	}
	return v, nil
}

var versionInInfo = regexp.MustCompile(`(?m)^(valkey|redis)_version:(\S+)`)

// Identify returns the engine (redis or valkey) and the version that a reply to
// INFO names. Valkey also reports a redis_version, which is 7.2.4 for ever.
func Identify(info string) (engine, version string) {
	for _, m := range versionInInfo.FindAllStringSubmatch(info, -1) {
		if engine != "valkey" {
			engine, version = m[1], m[2]
		}
	}
	return engine, version
}

// LowPort and HighPort limit the ports of the servers. The range lies below the ports that kernels give to clients.
// A client that dials a closed port in the clients' range may connect to itself, and the server could then not
// restart on that port.
const LowPort, HighPort = 20000, 32000

// FreePort returns a port of this host on which nobody listens. It chooses at random, so that programs which start
// at the same time rarely collide. Another process may still take the port before the server does, so use Retry.
func FreePort(host string) (int, error) {
	var err error
	for range 100 {
		port := LowPort + rand.IntN(HighPort-LowPort)
		var marker net.PacketConn // a Server that is down still holds this UDP port; see Server.marker
		if marker, err = net.ListenPacket("udp", net.JoinHostPort(host, strconv.Itoa(port))); err != nil {
			continue
		}
		_ = marker.Close()
		var l net.Listener
		if l, err = net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port))); err == nil {
			return port, l.Close()
		}
	}
	return 0, fmt.Errorf("no free port between %d and %d: %w", LowPort, HighPort, err)
}

// Retry calls open, and repeats the call if it fails because another process has taken the chosen port. It makes up
// to five calls in all.
func Retry[T any](ctx context.Context, open func() (T, error)) (opened T, err error) {
	for range 5 {
		if opened, err = open(); err == nil || ctx.Err() != nil || !portTaken(err) {
			break
		}
	}
	return opened, err
}

// portTaken reports whether an error of a server or of Docker means that the port is in
// use.
func portTaken(err error) bool {
	text := strings.ToLower(err.Error())
	return strings.Contains(text, "address already in use") || strings.Contains(text, "port is already allocated")
}
