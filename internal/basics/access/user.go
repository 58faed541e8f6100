package access

import (
	"errors"
	"net/http"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Several people can share one token behind a proxy that does the login, such as a single sign-on. The audit log
// should still say who has made a change. So the proxy adds the person's name in a header, and the log shows "ann
// via dashboard". The name is only for the log, and gives no rights.

// UserHeader names the person behind a request. A proxy that does the login sends it together with a token. All
// rights come from the token, so a forged header gives no access.
const UserHeader = "Kelpie-User"

const maxUser = 200 // characters

// ErrBadUser is the error of Identify for an invalid UserHeader.
var ErrBadUser = errors.New("the header " + UserHeader + " must be sent once, with a name of 1 to 200 printable characters")

// NamesUser reports whether a request has a UserHeader beside a token, as from such a proxy.
func NamesUser(r *http.Request) bool { return r.Header[UserHeader] != nil && bearerOf(r) != "" }

// withUser returns a copy of the caller with the name from the request's UserHeader. Without that header it returns
// c.
func withUser(c *Caller, r *http.Request) (*Caller, error) {
	names := r.Header[UserHeader]
	if names == nil {
		return c, nil
	}
	name := names[0]
	isPrintable := utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })
	if len(names) > 1 || name == "" || utf8.RuneCountInString(name) > maxUser || !isPrintable {
		return nil, ErrBadUser
	}
	named := *c
	named.User = name
	return &named, nil
}

// Actor names the caller in the audit log. It always includes the name of the token, because the token's holder
// could send any user name.
func (c *Caller) Actor() string {
	if c.User == "" {
		return c.Name
	}
	return c.User + " via " + c.Name
}
