package doctor

import (
	"context"
	"crypto/x509"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/access"
)

// checkAPI says who may use the HTTP API.
func (d *doctor) checkAPI(context.Context) (all []finding) {
	c := d.Config
	if c.HTTP == "" {
		return nil
	}
	guard, err := access.New(access.Options{TokenFile: c.HTTPTokens})
	switch {
	case err != nil:
		return []finding{bad(cli.ExitConfig, `"kelpie token new" writes the lines of this file`, "%v", err)}
	case guard.On() && c.HTTPCert == "" && !access.IsLoopback(c.HTTP):
		all = append(all, warn("put a proxy with TLS in front, or set http_cert and http_key; those end plain HTTP at once, so applications need https:// in KELPIE_API at the same time", "tokens reach %s over plain HTTP, so the network can read them", c.HTTP))
	case guard.On():
		all = append(all, fine("on for the tokens in %s", c.HTTPTokens))
	case !c.HTTPOpen:
		all = append(all, fine("off: there is no token (--http-tokens)"))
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
	return slices.Concat([]finding{judgeDates(c.HTTPCert, pair.Leaf, time.Now())},
		judgeMode(c.HTTPKey, 0o004, "read the key"), d.checkReadable(c.HTTPCert), d.checkReadable(c.HTTPKey))
}

// judgeDates warns in the last 14 days of a certificate, or in the last fifth of a short life.
func judgeDates(path string, c *x509.Certificate, now time.Time) finding {
	const renew = "renew it; the node reads the new files without a restart"
	end := c.NotAfter.UTC().Format(time.RFC3339)
	switch left := c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore):
		return bad(cli.ExitConfig, "check the clock of this machine", "%s is not valid before %s", path, c.NotBefore.UTC().Format(time.RFC3339))
	case left < 0:
		return bad(cli.ExitConfig, renew, "%s expired at %s", path, end)
	case left < min(14*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/5):
		return warn(renew, "%s expires at %s", path, end)
	}
	return fine("%s is valid until %s", path, end)
}

// judgeMode warns if a file gives all users a right.
func judgeMode(path string, right fs.FileMode, action string) []finding {
	if info, err := os.Stat(path); err != nil || info.Mode()&right == 0 {
		return nil
	}
	return []finding{warn("chmod 640 "+cli.ShellQuote(path), "every user may %s %s", action, path)}
}

// checkReadable finds a file that this user may read, but the user of the unit may not.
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

// mayRead ignores access control lists.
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
