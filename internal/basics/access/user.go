package access

import (
	"errors"
	"net/http"
	"strings"
	"unicode"
	"unicode/utf8"
)

// UserHeader names the person behind a request. A proxy that does the login sends it beside a token.
// The token gives all rights, so a forged header opens nothing.
const UserHeader = "Kelpie-User"

const maxUser = 200 // characters

// ErrBadUser is the error of Identify for a wrong UserHeader.
var ErrBadUser = errors.New("the header " + UserHeader + " must be sent once, with a name of 1 to 200 printable characters")

// NamesUser reports whether a request has a UserHeader beside a token, as from such a proxy.
func NamesUser(r *http.Request) bool { return r.Header[UserHeader] != nil && bearerOf(r) != "" }

// withUser returns a copy of the caller that has the name in the header, if there is one.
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

// Actor names the caller in the audit log. It always has the token, whose holder could send any name.
func (c *Caller) Actor() string {
	if c.User == "" {
		return c.Name
	}
	return c.User + " via " + c.Name
}
