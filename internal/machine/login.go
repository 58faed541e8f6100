package machine

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// The ACL rules of the user "peer", with which the machines log in to each other's Redis and Sentinel. Replicas
// and Sentinels need the first part of each constant, and keepers need its last line.
const (
	PeerInRedis = "resetchannels &__sentinel__:hello -@all +psync +sync +replconf +ping +info +role +multi +exec +slaveof " +
		"+subscribe +publish +config|rewrite +client|setname +client|kill +script|kill " +
		"~*:{cluster}:machines +acl|list +eval +expire +hset"
	PeerInSentinel = "resetchannels &__sentinel__:hello -@all +ping +publish +client|setname +sentinel|is-master-down-by-addr " +
		"+info +client|list +sentinel|master +sentinel|get-master-addr-by-name +sentinel|failover"
)

// login is a way into a Redis or a Sentinel.
type login struct {
	user, password string
	ca             string // file with the authorities of TLS; "" is plain
}

// isSecure reports that this machine uses TLS, and the user peer between the machines. That
// changes while programs run, as do the passwords, so they are read each time.
func (h *host) isSecure() bool {
	_, err := os.Stat(filepath.Join(h.etc, "secure"))
	return err == nil
}

// peerLogin is for other machines.
func (h *host) peerLogin() login {
	if !h.isSecure() {
		return h.adminLogin()
	}
	return login{"peer", readText(h.etc, "peer.password"), filepath.Join(h.etc, "ca.pem")}
}

func (h *host) adminLogin() login {
	l := login{user: "admin", password: readText(h.etc, "admin.password")}
	if h.isSecure() {
		l.ca = filepath.Join(h.etc, "ca.pem")
	}
	return l
}

func (h *host) loginAt(address string) login {
	if address == h.self {
		return h.adminLogin()
	}
	return h.peerLogin()
}

func (l login) tlsConfig() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readText(l.ca))) // without any, the handshake fails
	return &tls.Config{RootCAs: roots}
}

// cliArgs are those of redis-cli. It gets the password from cliEnv, since other users can see arguments.
func (l login) cliArgs(address string, more ...string) []string {
	args := []string{"-h", address, "--user", l.user}
	if l.ca != "" {
		args = append(args, "--tls", "--cacert", l.ca)
	}
	return append(args, more...)
}

func (l login) cliEnv() []string {
	const name = "REDISCLI_AUTH="
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, name) })
	return append(env, name+l.password)
}

// isRefusal reports that the other side answers, but has other passwords or authorities.
func isRefusal(err error) bool {
	return err != nil && (strings.HasPrefix(err.Error(), "WRONGPASS") || errors.As(err, new(x509.UnknownAuthorityError)))
}

// certificateFacts judges the certificate of Redis as the other machines would.
func (h *host) certificateFacts() (c health.Certificate) {
	if !h.isSecure() {
		return c
	}
	own := readText(h.etc, "redis.pem")
	if certs.IsForeign(own) {
		return c
	}
	end, err := certs.Verify(own, readText(h.etc, "ca.pem"), h.self)
	if err != nil {
		c.Error = err.Error()
	} else if time.Until(end) < certs.WarnBefore {
		c.Ends = end.Format(time.DateOnly)
	}
	return c
}

// setTLS writes the settings of TLS into the configuration of a secure machine.
func (h *host) setTLS(conf, port string) error {
	if !h.isSecure() {
		return nil
	}
	own := filepath.Join(h.etc, "redis.pem")
	return setAll(conf, "port", "0", "tls-port", port, "tls-replication", "yes", "tls-auth-clients", "no",
		"tls-cert-file", own, "tls-key-file", own, "tls-ca-cert-file", filepath.Join(h.etc, "ca.pem"))
}

func (h *host) setServerLogin() error {
	peer := h.peerLogin()
	return errors.Join(setAll(h.redisConf(), "masteruser", peer.user, "masterauth", peer.password), h.setTLS(h.redisConf(), redisPort))
}

func (h *host) setSentinelLogin() error {
	peer := h.peerLogin()
	return errors.Join(setAll(h.sentinelConf(),
		"sentinel auth-user", masterName+" "+peer.user, "sentinel auth-pass", masterName+" "+peer.password,
		"sentinel sentinel-user", peer.user, "sentinel sentinel-pass", peer.password,
	), h.setTLS(h.sentinelConf(), sentinelPort))
}
