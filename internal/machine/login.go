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

// The programs on a machine log in to their own Redis and Sentinel as the user "admin". In an installation with TLS
// they log in to the other machines as "peer", which has only the rights that replication, failover and the keepers
// need. Without TLS they use "admin" everywhere.
//
// A move to TLS or a rotation of the passwords happens while the keeper runs. So the files are read anew for each
// login, and the logins are written into the configurations of Redis and the Sentinel at each of their starts.

// The ACL rules of the user "peer", with which the machines log in to each other's Redis and Sentinel. Replicas
// and Sentinels need the first part of each constant, and keepers need its last line.
const (
	PeerInRedis = "resetchannels &__sentinel__:hello -@all +psync +sync +replconf +ping +info +role +multi +exec +slaveof " +
		"+subscribe +publish +config|rewrite +client|setname +client|kill +script|kill " +
		"~*:{cluster}:machines +acl|list +eval +expire +hset"
	PeerInSentinel = "resetchannels &__sentinel__:hello -@all +ping +publish +client|setname +sentinel|is-master-down-by-addr " +
		"+info +client|list +sentinel|master +sentinel|get-master-addr-by-name +sentinel|failover"
)

// login holds what is needed to connect to a Redis or a Sentinel.
type login struct {
	user, password string
	ca             string // the file of the trusted certificate authorities, or "" for no TLS
}

// isSecure reports whether this machine uses TLS, and with it the user peer.
func (h *host) isSecure() bool {
	_, err := os.Stat(filepath.Join(h.etc, "secure"))
	return err == nil
}

// peerLogin returns the login for the other machines.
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
	roots.AppendCertsFromPEM([]byte(readText(l.ca))) // if the file has no certificate, the handshake fails
	return &tls.Config{RootCAs: roots}
}

// cliArgs returns the arguments with which redis-cli uses this login. The password goes through cliEnv instead,
// because other users can see arguments.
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

// isRefusal reports whether the other side has answered, but uses another password or another certificate
// authority.
func isRefusal(err error) bool {
	return err != nil && (strings.HasPrefix(err.Error(), "WRONGPASS") || errors.As(err, new(x509.UnknownAuthorityError)))
}

// certificateFacts verifies the certificate of this machine's Redis as the other machines would, and reports if it
// is invalid or expires soon. It skips a certificate that Kelpie did not issue.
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

// setTLS writes the settings for TLS into a configuration file, if this machine uses TLS.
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
