package redisurl

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
)

// An address such as redis+cluster://db1:6379,db2:6379 lists some servers of a Redis Cluster, called seeds, from
// which the client learns about the other servers. Package rediscluster routes the commands. This file parses the
// address, and gives that package a connection pool for each server, with the credentials and settings of the
// address. With TLS it must also choose the name to expect in each server's certificate, because the address does
// not list every server.

// Open is like Connect, but also accepts the address of a Redis Cluster.
func Open(address string, tune ...func(*redis.Options)) (redis.UniversalClient, error) {
	if !isCluster(address) {
		rdb, err := Connect(address, tune...)
		if err != nil {
			return nil, err
		}
		return rdb, nil
	}
	c, err := parseCluster(address)
	if err == nil {
		c.trusted, err = c.id.apply(c.server)
	}
	if err != nil {
		return nil, err
	}
	applyTuning(c.server, tune)
	if config := c.server.TLSConfig; config != nil && config.ServerName != c.firstHost() {
		c.id.serverName = config.ServerName // the address or the program has set a name for all servers
	}
	return rediscluster.New(rediscluster.Options{Seeds: c.seeds, Connect: c.connect, Home: jobdata.SharedName}), nil
}

func isCluster(address string) bool {
	return strings.HasPrefix(address, "redis+cluster://") || strings.HasPrefix(address, "rediss+cluster://")
}

// clusterAddress is a parsed address of a Redis Cluster.
type clusterAddress struct {
	seeds   []string
	server  *redis.Options // the options of the first seed, which are copied for each server
	id      identity
	trusted *authorities // nil without ca
}

// parseCluster parses the address of a Redis Cluster. A URL can have only one host, so it parses the address once
// for each seed, as the address of a single server.
func parseCluster(address string) (c clusterAddress, err error) {
	if err := checkFragment(address); err != nil {
		return c, err
	}
	scheme, rest, _ := strings.Cut(address, "://")
	scheme = strings.TrimSuffix(scheme, "+cluster") + "://"
	if passwordBreaksOff(rest) {
		return c, badURL(address, wrongPart(scheme+rest, nil))
	}
	end := strings.IndexAny(rest+"/", "/?#")
	hosts := strings.LastIndexByte(rest[:end], '@') + 1
	for host := range strings.SplitSeq(rest[hosts:end], ",") {
		addr, ok := withPort(strings.TrimSpace(host), "6379")
		if !ok {
			return c, badURL(address, "each server must be host or host:port")
		}
		server := scheme + rest[:hosts] + addr + rest[end:]
		o, id, err := serverOptions(server)
		if err != nil {
			return c, badURL(address, wrongPart(server, err))
		} else if o.DB != 0 {
			return c, badURL(address, "a cluster has only database 0; a prefix separates namespaces")
		}
		c.seeds = append(c.seeds, addr)
		if c.server == nil {
			c.server, c.id = o, id
		}
	}
	return c, nil
}

// connect returns the connection pool for the cluster's server at addr. check, if not nil, runs on each new
// connection.
func (c clusterAddress) connect(addr string, check func(context.Context, *redis.Conn) error) *redis.Client {
	o := *c.server
	if check != nil {
		o.OnConnect = func(ctx context.Context, conn *redis.Conn) error {
			if own := c.server.OnConnect; own != nil { // the program's hook runs first, because it may log in
				if err := own(ctx, conn); err != nil {
					return err
				}
			}
			return check(ctx, conn)
		}
	}
	o.Addr, o.MaintNotificationsConfig = addr, o.MaintNotificationsConfig.Clone()
	if o.TLSConfig == nil {
		adaptDialer(&o, nil)
	} else {
		o.Dialer = c.dialerFor(c.namesOf(addr))
	}
	rdb := redis.NewClient(&o)
	addErrorHooks(rdb, c.trusted)
	return rdb
}

func (c clusterAddress) firstHost() string {
	host, _, _ := net.SplitHostPort(c.seeds[0])
	return host
}

// namesOf returns the names that are accepted in the certificate of the server at addr, the likelier name first.
//
// If the address or the program sets a server name, only that name is accepted. Otherwise the names are the host in
// addr, and the first host of the address. The second name is for managed services, which give out a single host
// name for their certificates, and announce their servers by IP address.
func (c clusterAddress) namesOf(addr string) []string {
	if c.id.serverName != "" {
		return []string{c.id.serverName}
	}
	host, _, _ := net.SplitHostPort(addr)
	names := slices.Compact([]string{host, c.firstHost()})
	hasOneHostName := len(c.seeds) == 1 && net.ParseIP(c.firstHost()) == nil
	if hasOneHostName && net.ParseIP(host) != nil {
		slices.Reverse(names)
	}
	return names
}

// dialerFor returns a dialer that connects with TLS. It tries the names in order, and goes on to the next name only
// if the server's certificate does not match the name.
func (c clusterAddress) dialerFor(names []string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		for _, name := range names {
			o := *c.server
			o.TLSConfig = o.TLSConfig.Clone()
			o.TLSConfig.ServerName = name
			c.trusted.setDialer(&o)
			if o.Dialer == nil {
				o.Dialer = redis.NewDialer(&o)
			}
			if conn, err = o.Dialer(ctx, network, addr); !errors.As(err, new(x509.HostnameError)) {
				break
			}
		}
		return conn, err
	}
}
