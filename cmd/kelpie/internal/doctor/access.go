package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// These checks of "kelpie doctor" cover who can use the node's HTTP API, and whether its TLS will keep working.
// They find mistakes that otherwise show only at the next restart, or never: tokens that travel over plain HTTP, a
// certificate that is about to expire, a key that every user may read, and a file that the node's own user may not
// read.

// These paths are written by "kelpie machines". Each certificate file also contains its private key.
const (
	machinesFolder   = "/etc/kelpie-redis"
	nodeCertificate  = "/etc/kelpie/node.pem"
	redisCertificate = machinesFolder + "/redis.pem"
)

const adviceRotate = `before it ends, run "kelpie machines rotate" and then with --finish; afterwards, "kelpie machines apply" issues it anew`

// plainAdvice returns the advice for beginning the change from plain HTTP to TLS, and for finishing it. The advice
// differs on a host that "kelpie machines" manages.
func (d *doctor) plainAdvice() (begin, finish string) {
	if _, err := os.Stat(d.root + machinesFolder); err == nil {
		return `run "kelpie machines apply --tls"`, `when all applications use https, run "kelpie machines apply --tls --finish"`
	}
	return "put a proxy with TLS in front, or set http_cert and http_key, with http_plain until all applications use https",
		"when all applications use https, turn http_plain off and restart the node"
}

// checkAPI says who may use the HTTP API.
func (d *doctor) checkAPI(context.Context) (all []finding) {
	c := d.Config
	if c.HTTP == "" {
		return nil
	}
	beginTLS, finishTLS := d.plainAdvice()
	guard, err := access.New(access.Options{TokenFile: c.HTTPTokens})
	switch {
	case err != nil:
		return []finding{bad(cli.ExitConfig, `"kelpie token new" writes the lines of this file`, "%v", err)}
	case guard.On() && c.HTTPCert == "" && !access.IsLoopback(c.HTTP):
		all = append(all, warn(beginTLS, "tokens reach %s over plain HTTP, so the network can read them", c.HTTP))
	case guard.On():
		all = append(all, fine("on for the tokens in %s", c.HTTPTokens))
	case !c.HTTPOpen:
		all = append(all, fine("off: there is no token (--http-tokens)"))
	}
	if c.HTTPPlain && c.HTTPCert != "" {
		all = append(all, warn(finishTLS, "http_plain is on, so %s still accepts tokens over plain HTTP", c.HTTP))
	}
	if c.HTTPOpen {
		all = append(all, warn("on a server, use tokens instead of http_open", "every user and program of this machine has all roles without a token"))
	}
	all = append(all, judgeMode(c.HTTPTokens, 0o002, "add tokens to")...)
	return append(all, d.checkReadable(c.HTTPTokens)...)
}

func (d *doctor) checkCertificate(context.Context) []finding {
	c := d.Config
	if c.HTTP == "" || c.HTTPCert == "" || c.HTTPKey == "" {
		return nil
	}
	config, err := access.TLS(c.HTTPCert, c.HTTPKey, nil)
	if err != nil {
		return []finding{bad(cli.ExitConfig, "http_cert and http_key name a certificate and its key, both as PEM", "%v", err)}
	}
	pair, _ := config.GetCertificate(nil) // never fails
	renew := "renew it; the node reads the new files without a restart"
	if c.HTTPCert == d.root+nodeCertificate {
		renew = adviceRotate
	}
	all := slices.Concat([]finding{judgeDates(c.HTTPCert, renew, pair.Leaf, time.Now())},
		judgeMode(c.HTTPKey, 0o004, "read the key"), d.checkReadable(c.HTTPCert))
	if c.HTTPKey != c.HTTPCert {
		all = append(all, d.checkReadable(c.HTTPKey)...)
	}
	return all
}

// checkRedisCertificate checks the dates of the certificate that "kelpie machines" has issued for Redis. It reports
// nothing if the file is missing or this user may not read it.
func (d *doctor) checkRedisCertificate(context.Context) []finding {
	path := d.root + redisCertificate
	text, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return []finding{bad(cli.ExitConfig, health.RenewCertificates, "%s must have a certificate and its key: %v", path, err)}
	}
	return []finding{judgeDates(path, adviceRotate, pair.Leaf, time.Now())}
}

// warningTime returns how long before its expiry a certificate with the given lifetime causes a warning. A
// certificate for 90 days gets 14 days of warning, one for 5 days gets 1 day, and one for 10 years gets a year.
func warningTime(life time.Duration) time.Duration {
	const day, year = 24 * time.Hour, 8766 * time.Hour
	if life > 5*year { // nobody routinely renews such a certificate
		return year
	}
	return min(14*day, life/5)
}

// judgeDates checks that a certificate is valid at the time now. If it has expired or expires soon, the finding
// gives renew as its advice.
func judgeDates(path, renew string, c *x509.Certificate, now time.Time) finding {
	end := c.NotAfter.UTC().Format(time.RFC3339)
	switch left := c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore):
		return bad(cli.ExitConfig, "check the clock of this machine", "%s is not valid before %s", path, c.NotBefore.UTC().Format(time.RFC3339))
	case left < 0:
		return bad(cli.ExitConfig, renew, "%s expired at %s", path, end)
	case left < warningTime(c.NotAfter.Sub(c.NotBefore)):
		return warn(renew, "%s expires at %s", path, end)
	}
	if c.NotAfter.Year() == 9999 { // by RFC 5280, this year means "no expiry"
		return fine("%s never expires", path)
	}
	return fine("%s is valid until %s", path, end)
}

// judgeMode warns if the mode of a file includes right, a permission bit for all users. The warning says that every
// user may do action.
func judgeMode(path string, right fs.FileMode, action string) []finding {
	if info, err := os.Stat(path); err != nil || info.Mode()&right == 0 {
		return nil
	}
	return []finding{warn("chmod 640 "+cli.ShellQuote(path), "every user may %s %s", action, path)}
}

// checkReadable reports a file that the user of the node's systemd unit may not read. The other checks miss that
// case if the doctor runs as another user, such as root.
func (d *doctor) checkReadable(path string) []finding {
	info, err := os.Stat(path)
	if err != nil || d.systemd == nil {
		return nil
	}
	who, err := d.nodeUser()
	if err != nil || mayRead(info, who) {
		return nil
	}
	quoted := cli.ShellQuote(path)
	return []finding{bad(cli.ExitConfig, "chgrp "+who.Username+" "+quoted+" && chmod 640 "+quoted, "%s may not read %s", who.Username, path)}
}

// mayRead reports whether the owner, group and mode of a file let the user read it. It ignores access control
// lists.
func mayRead(info fs.FileInfo, who *user.User) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	groups, _ := who.GroupIds()
	switch {
	case !ok || who.Uid == "0":
		return true
	case who.Uid == strconv.Itoa(int(st.Uid)):
		return info.Mode()&0o400 != 0
	case slices.Contains(append(groups, who.Gid), strconv.Itoa(int(st.Gid))):
		return info.Mode()&0o040 != 0
	}
	return info.Mode()&0o004 != 0
}
