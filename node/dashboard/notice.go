package dashboard

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// An action ends by opening a page, which shows once what has happened: "Retried 7 jobs." with a check mark, or
// "Retried 4 of 7 jobs ..." as a warning. The text travels in a cookie, so that a link cannot forge it.

const (
	noticeCookie = "kelpie-notice"
	maxNotice    = 1200 // bytes; escapes can triple that, and a cookie may have 4,096
	warningMark  = "!"  // begins the cookie of a warning; QueryEscape escapes each "!" in the text
)

type notice struct {
	Text      string
	IsWarning bool
}

// outcome is the end of an action: the page that opens, and its notice.
type outcome struct {
	Address string
	notice
}

// done ends an action that has succeeded. The address is usually r.back().
func (r *request) done(address, format string, args ...any) error {
	return r.end(outcome{address, notice{Text: fmt.Sprintf(format, args...)}})
}

// warn ends an action that has failed in whole or in part. Its text should say what the user can do.
func (r *request) warn(address, format string, args ...any) error {
	return r.end(outcome{address, notice{Text: fmt.Sprintf(format, args...), IsWarning: true}})
}

func (r *request) end(o outcome) error {
	o.Text = jobdata.Shorten(o.Text, maxNotice)
	r.outcome = &o
	r.refresh()
	value := url.QueryEscape(o.Text)
	if o.IsWarning {
		value = warningMark + value
	}
	r.setCookie(r.withPort(noticeCookie), value, time.Minute)
	return r.redirect(o.Address)
}

func (r *request) hasNotice() bool { return len(r.CookiesNamed(r.withPort(noticeCookie))) > 0 }

func (r *request) takeNotice() (n notice) {
	c, err := r.Cookie(r.withPort(noticeCookie))
	if err != nil || r.isRefresh() {
		return n
	}
	r.setCookie(r.withPort(noticeCookie), "", deleteCookie)
	n.Text, n.IsWarning = strings.CutPrefix(c.Value, warningMark)
	n.Text, _ = url.QueryUnescape(n.Text) // a notice that cannot be decoded is not shown
	return n
}
