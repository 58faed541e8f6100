// Package redisurl turns the address of Redis, as users write it, into a go-redis client.
//
// Take rediss+sentinel://app:secret@vm1,vm2,vm3/kelpie?ca=/etc/kelpie/ca.pem. go-redis cannot parse that address. This
// package finds the three Sentinels in it, reads the certificate authority, and returns a client with the timeouts
// that Kelpie needs. If the address is wrong, the error names the wrong part and never shows the password. If a
// connection fails later, the error says why, for example that the server expects TLS.
//
// Programs reach this package through queue.Open and queue.Connect, whose comments describe the addresses.
package redisurl

import (
	"cmp"
	"net/url"
	"runtime"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Connect returns a client of a single server, or of a master that Sentinels watch. It does not connect yet.
// queue.Connect describes the forms of the address, and the functions in tune.
func Connect(address string, tune ...func(*redis.Options)) (*redis.Client, error) {
	if isSentinel(address) {
		f, err := parseSentinel(address)
		if err != nil {
			return nil, err
		}
		return f.connect(tune)
	}
	o, id, err := parseServerURL(address)
	if err != nil {
		return nil, err
	}
	trusted, err := id.apply(o)
	if err != nil {
		return nil, err
	}
	applyTuning(o, tune)
	trusted.setDialer(o)
	rdb := redis.NewClient(o)
	addErrorHooks(rdb, trusted)
	if netio.OnRedisClient != nil {
		netio.OnRedisClient(rdb)
	}
	return rdb, nil
}

// CheckURL returns an error if address is not a valid Redis address for [Open]. It does not connect, and does not
// read the files that the address names. The error never contains the password.
func CheckURL(address string) error {
	_, _, err := Endpoints(address)
	return err
}

// Endpoints returns the network addresses of the servers or Sentinels that a Redis address lists, without
// credentials. network is "tcp" or "unix". Endpoints does not connect.
func Endpoints(address string) (network string, addrs []string, err error) {
	if isCluster(address) {
		c, err := parseCluster(address)
		return "tcp", c.seeds, err
	}
	if isSentinel(address) {
		f, err := parseSentinel(address)
		if err != nil {
			return "", nil, err
		}
		return "tcp", f.sentinels, nil
	}
	o, _, err := parseServerURL(address)
	if err != nil {
		return "", nil, err
	}
	return o.Network, []string{o.Addr}, nil
}

// ParseURL turns a redis://, rediss:// or unix:// address into the go-redis options that [Connect] would use. It
// reads the files that the address names. Unlike with Connect, the file ca is not read again later.
func ParseURL(address string) (*redis.Options, error) {
	o, id, err := parseServerURL(address)
	if err == nil {
		_, err = id.apply(o)
	}
	if err != nil {
		return nil, err
	}
	return o, nil
}

// parseServerURL parses the address of a single server, without reading the files that it names. Its errors contain
// no password.
func parseServerURL(address string) (*redis.Options, identity, error) {
	if err := checkFragment(address); err != nil {
		return nil, identity{}, err
	}
	if isSentinel(address) {
		return nil, identity{}, badURL(address, "this is a Sentinel address; use Connect for it")
	}
	if isCluster(address) {
		return nil, identity{}, badURL(address, "this is a cluster address; use Open for it")
	}
	o, id, err := serverOptions(address)
	if err != nil {
		return nil, id, badURL(address, wrongPart(address, err))
	}
	return o, id, nil
}

// serverOptions parses the address of a single server with go-redis, and applies the settings that Kelpie needs. It
// turns off the retries of go-redis, because Kelpie decides itself which commands are safe to repeat. It sets short
// timeouts, unless the address has its own.
func serverOptions(address string) (*redis.Options, identity, error) {
	rest, id, err := takeIdentity(address)
	if err != nil {
		return nil, id, err
	}
	o, err := redis.ParseURL(rest)
	if err != nil {
		return nil, id, err
	}
	if netio.Virtual != nil {
		o.Dialer = netio.Dial
	}
	o.MaxRetries = -1
	o.DialTimeout, o.DialerRetries = cmp.Or(o.DialTimeout, 2*time.Second), 1
	o.ReadTimeout, o.WriteTimeout = cmp.Or(o.ReadTimeout, 3*time.Second), cmp.Or(o.WriteTimeout, 3*time.Second)
	o.ContextTimeoutEnabled = true
	o.PoolSize = cmp.Or(o.PoolSize, 5*runtime.GOMAXPROCS(0))
	o.PipelinePoolSize = -1
	o.Protocol = 2 // replies are lists and strings, and miniredis supports RESP2 fully
	o.DisableIdentity = true
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	o.ConnMaxIdleTime = cmp.Or(o.ConnMaxIdleTime, idleFor)
	return o, id, nil
}

// idleFor is how long a connection may stay idle. Firewalls and load balancers silently drop
// connections after a minute or more, and the next command would then time out.
const idleFor = 30 * time.Second

// redact returns an address in a form that is safe to show in an error. It hides everything between the scheme and
// the last "@", even if the scheme is missing. It hides the whole address if that is not a URL, and it leaves out
// the certificates in the parameter ca.
func redact(address string) string {
	address = inlineCA.ReplaceAllString(address, "${1}...")
	scheme, rest, hasScheme := strings.Cut(address, "://")
	if !hasScheme {
		scheme = ""
	}
	if isSentinel(address) || isCluster(address) { // url.Parse does not accept a list of hosts
		if passwordBreaksOff(rest) {
			return scheme + "://..."
		}
		rest, _, _ = strings.Cut(rest, "?")
		return scheme + "://..." + jobdata.Shorten(rest[strings.LastIndexByte(rest, '@')+1:], 100)
	}
	if _, err := url.Parse(address); err != nil {
		return jobdata.Shorten(scheme, 20) + "://..."
	}
	if at := strings.LastIndexByte(address, '@'); at >= 0 {
		return jobdata.Shorten(scheme, 20) + "://..." + jobdata.Shorten(address[at:], 100)
	}
	if !hasScheme {
		return "..." // it may be a password
	}
	return jobdata.Shorten(address, 120)
}
