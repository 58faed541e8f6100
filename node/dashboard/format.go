package dashboard

import (
	"cmp"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// All pages should write numbers, durations, times and links in the same way, so the templates call these functions
// instead of formatting values themselves. Times are shown in the browser's time zone. Text from jobs goes through
// visible, because it can contain characters that would hide or reorder other text.

// functions returns the functions that templates may call.
func functions(z zone, base string) template.FuncMap {
	return template.FuncMap{
		"number": number, "plural": plural, "duration": duration, "size": size, "text": visible, "line": view.Visible, "sentence": sentence, "join": strings.Join,
		"clock": z.clock, "seconds": z.seconds, "zone": z.String,
		"link": link, "queueURL": queueURL, "jobURL": jobURL, "flowURL": flowURL, "stepURL": stepURL,
		"capital": capital, "some": some, "look": look, "outcome": runOutcome,
		"once": onceField, "icon": icon, "state": stateBadge, "list": func(values ...any) []any { return values },
		"tick": z.tick, "dated": z.dated, "local": z.local,
		"base":   func() string { return base },
		"static": func(name string) string { return base + "/static/" + name + "?v=" + staticVersion() },
	}
}

// number formats an integer of any type: 1,012.
func number(n any) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// plural returns "1 job" or "1,012 jobs". many gives the plural form if that is not one plus "s".
func plural(n any, one string, many ...string) string {
	if s := number(n); s != "1" {
		return s + " " + append(many, one+"s")[0]
	}
	return "1 " + one
}

// duration rounds for people: 12 ms, 2.4 s, 100 s, 7 min, 2 h 5 min, 6 days.
func duration(d time.Duration) string {
	switch {
	case d <= 0:
		return "0 s"
	case d < 100*time.Millisecond:
		return fmt.Sprintf("%d ms", max(d.Milliseconds(), 1))
	case d < 10*time.Second:
		return strings.TrimSuffix(fmt.Sprintf("%.1f", d.Seconds()), ".0") + " s"
	case d < 2*time.Minute: // as in the texts of problems
		return fmt.Sprintf("%d s", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return strings.TrimSuffix(fmt.Sprintf("%d h %d min", d/time.Hour, d%time.Hour/time.Minute), " 0 min")
	}
	return plural(int64(d.Hours()/24), "day")
}

// size formats a number of bytes of any integer type.
func size(bytes any) string {
	n, _ := strconv.ParseUint(fmt.Sprint(bytes), 10, 64)
	return humanize.IBytes(n)
}

// visible writes invalid UTF-8, control characters and text-direction marks as escapes, so that
// a user's text cannot hide or reorder anything. Line ends and tabs stay.
func visible(s string) string {
	var b strings.Builder
	for s != "" {
		c, n := utf8.DecodeRuneInString(s)
		switch {
		case c == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case c == '\n', c == '\t', strings.HasPrefix(s, "\r\n"), !unicode.In(c, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			b.WriteRune(c)
		default:
			fmt.Fprintf(&b, `\u%04x`, c)
		}
		s = s[n:]
	}
	return b.String()
}

// sentence gives the text of an error a capital letter and a full stop.
func sentence(s string) string {
	if s == "" {
		return ""
	}
	return strings.TrimSuffix(capital(s), ".") + "."
}

func capital(s string) string {
	c, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(c)) + s[n:]
}

// some lists the first names: "a, b, c, d and 12 more".
func some(names []string) string {
	if len(names) <= 5 {
		return strings.Join(names, ", ")
	}
	return fmt.Sprint(strings.Join(names[:4], ", "), " and ", len(names)-4, " more")
}

// link returns an address with some query parameters set. pairs alternates names and values. An empty value removes
// its parameter.
func link(address string, pairs ...any) string {
	path, raw, _ := strings.Cut(address, "?")
	query, _ := url.ParseQuery(raw) // it keeps the valid parameters
	for pair := range slices.Chunk(pairs, 2) {
		name, value := fmt.Sprint(pair[0]), fmt.Sprint(pair[1])
		if query.Del(name); value != "" {
			query.Set(name, value)
		}
	}
	return strings.TrimSuffix(path+"?"+query.Encode(), "?")
}

func queueURL(name string) string { return "/queues/" + url.PathEscape(name) }

func jobURL(queue, id string) string { return queueURL(queue) + "/jobs/" + pathPart(id) }

func flowURL(id string) string { return "/flows/" + pathPart(id) }

func stepURL(flow, step string) string { return flowURL(flow) + "/steps/" + url.PathEscape(step) }

// pathPart escapes an id for use in a path. Browsers or routers would drop the ids ".", ".." and "/", so these get
// a trailing space. No real id contains a space, so the handlers can trim it.
func pathPart(id string) string {
	if id == "." || id == ".." || id == "/" {
		id += " "
	}
	return url.PathEscape(id)
}

// look returns the job state whose icon and colour are used for a state of a flow, of a step, or of a step's job.
func look(s flows.State) queue.State {
	return cmp.Or(looks[s], queue.Waiting)
}

var looks = map[flows.State]queue.State{
	flows.Running: queue.Active, flows.Completed: queue.Completed, flows.Failed: queue.Dead, flows.Cancelled: queue.Cancelled, flows.Skipped: queue.Cancelled,
}

// icon returns the HTML for a symbol of icons.part.html. There is a symbol for each state of a job.
func icon(name any) template.HTML {
	return template.HTML(`<svg class="icon" aria-hidden="true"><use href="#i-` + template.HTMLEscaper(name) + `"/></svg>`)
}

// stateBadge shows a state by shape, colour and name. If text is given, it replaces the name.
func stateBadge(state any, text ...any) template.HTML {
	return template.HTML(fmt.Sprintf(`<span class="state %s">%s%s</span>`, template.HTMLEscaper(state), icon(state), template.HTMLEscaper(append(text, state)[0])))
}

// zone is the time zone of the browser. The script puts it into a cookie; the default is UTC.
type zone struct{ *time.Location }

var zones memo[*time.Location]

func zoneOf(r *http.Request) zone {
	if c, err := r.Cookie("kelpie-zone"); err == nil {
		if l, err := zones.get(c.Value, func() (*time.Location, error) { return time.LoadLocation(c.Value) }); err == nil {
			return zone{l}
		}
	}
	return zone{time.UTC}
}

// clock returns 10:31, with the date unless it is today.
func (z zone) clock(t time.Time) string { return z.format(t, "15:04") }

// seconds returns 10:31:04, with the date unless it is today.
func (z zone) seconds(t time.Time) string { return z.format(t, time.TimeOnly) }

func (z zone) format(t time.Time, layout string) string {
	t, now := t.In(z.Location), time.Now().In(z.Location)
	switch {
	case t.IsZero():
		return "–"
	case t.Year() != now.Year():
		layout = "2 Jan 2006 " + layout
	case t.YearDay() != now.YearDay():
		layout = "2 Jan " + layout
	}
	return t.Format(layout)
}
