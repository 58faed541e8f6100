package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// An outbox is a table in the user's database, whose rows a relay turns into jobs. If the relay fails or is gone,
// the rows pile up where no queue shows them. The overview never connects to that database. It relies on what the
// relays report, in the description of their node or directly in Redis, and turns these reports into problems.

// OutboxAfter is how long a row can wait before its outbox needs an operator.
const OutboxAfter = time.Minute

// unrelayedAfter replaces OutboxAfter for an outbox without a relay. It leaves time for a restart of the only
// relay.
const unrelayedAfter = 2 * time.Minute

// stuckRowsAfter replaces OutboxAfter for a row that the relay holds back. It is longer than the 10 minutes for
// which a job's id stays reserved, because a row that waits for such an id then continues by itself.
const stuckRowsAfter = 15 * time.Minute

// A relay counts as live for reportLive after it has stored a report. After reportKept without a report, its outbox
// counts as gone for good.
const (
	reportLive = time.Minute
	reportKept = 7 * 24 * time.Hour
)

// AdviceBadRows says what to do about rows that cannot become jobs. "kelpie doctor" uses it too.
func AdviceBadRows(name string) string {
	return statusCommand(name) + " shows their errors; correct each row and set its error to NULL, or delete it"
}

// statusCommand returns the command that shows the rows of an outbox. The name of an outbox is its URL without user
// and password, optionally followed by # and a table. So the command can contain the complete URL only for SQLite.
func statusCommand(name string) string {
	var table string
	if at := strings.LastIndexByte(name, '#'); at >= 0 && strings.Contains(name, "://") && !strings.Contains(name[at:], "/") {
		name, table = name[:at], " --outbox-table "+view.ShellQuote(name[at+1:])
	}
	if path, ok := strings.CutPrefix(name, "sqlite://"); ok {
		return `"kelpie outbox status --outbox ` + view.ShellQuote((&url.URL{Scheme: "sqlite", Path: path}).String()) + table + `"`
	}
	return `"kelpie outbox status --outbox URL` + table + `" with the URL of its database`
}

// relays are the reports of all nodes about one outbox.
type relays struct {
	working, failing []string // names of nodes
	err              string   // the error of the first failing relay
	full             string   // a queue whose rows wait because it is full
	warning          string
	rows             nodestore.OutboxInfo
}

// add merges the report of one relay. The counts of a failing relay may be old, so they are used only if no relay
// works.
func (r *relays) add(node string, o nodestore.OutboxInfo) {
	r.full, r.warning = cmp.Or(r.full, o.FullQueue), cmp.Or(r.warning, o.Warning)
	if o.Error != "" {
		if r.failing = append(r.failing, node); r.err == "" {
			r.err = o.Error
		}
		if len(r.working) > 0 {
			return
		}
	} else if r.working = append(r.working, node); len(r.working) == 1 {
		r.rows = o
	}
	r.rows.Pending, r.rows.OldestMS, r.rows.Bad = max(r.rows.Pending, o.Pending), max(r.rows.OldestMS, o.OldestMS), max(r.rows.Bad, o.Bad)
	r.rows.Held, r.rows.HeldMS, r.rows.Reserved = max(r.rows.Held, o.Held), max(r.rows.HeldMS, o.HeldMS), max(r.rows.Reserved, o.Reserved)
}

// outboxProblems returns the problems of each outbox once, however many nodes relay it. Bad rows, held rows and
// warnings are separate problems with their own keys. They can last for days, and under a shared key they would
// suppress the notification about a later outage.
func (s *Snapshot) outboxProblems() (all []Problem) {
	byName := map[string]*relays{}
	for _, n := range s.Nodes {
		for _, o := range n.Outboxes {
			if byName[o.Name] == nil {
				byName[o.Name] = &relays{}
			}
			byName[o.Name].add(n.Name, o)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.outboxReports)) {
		if byName[name] != nil {
			continue
		}
		var o nodestore.OutboxInfo
		report := s.outboxReports[name]
		_ = json.Unmarshal(report.Info, &o) // unreadable fields stay empty
		silence, waited := s.At.Sub(report.At), time.Duration(max(o.OldestMS, o.HeldMS))*time.Millisecond
		if silence < reportLive {
			byName[name] = &relays{}
			byName[name].add(cmp.Or(report.Host, "its host"), o)
		} else if silence+waited >= unrelayedAfter && silence < reportKept {
			all = append(all, unrelayed(name, silence))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		r := byName[name]
		for _, p := range []Problem{r.delay(name), r.bad(name), r.held(name), r.setting(name)} {
			if p.Title != "" {
				p.Key, p.Rule = outboxKey(name)+p.Key, RuleOutbox
				all = append(all, p)
			}
		}
	}
	return all
}

func unrelayed(name string, silence time.Duration) Problem {
	key := outboxKey(name) + ":relay"
	return Problem{
		Key: key, Rule: RuleOutbox, Title: fmt.Sprintf("Outbox %s has had no relay for %s.", name, span(silence)), Detail: "Its rows make no jobs.",
		Advice: "start a node with this outbox, or the program that relays it; if it is gone for good: kelpie silence " + key + " --for 7d",
	}
}

// readOutboxes reads the reports that relays have stored.
func (r *reader) readOutboxes(ctx context.Context) (bool, error) {
	if !due(&r.outboxesDue, 10*time.Second) {
		return false, nil
	}
	all, err := nodestore.Of(r.store).OutboxReports(ctx)
	if err == nil {
		r.known.outboxReports = all
	}
	return true, err
}

func (r *relays) bad(name string) (p Problem) {
	if r.rows.Bad == 0 {
		return p
	}
	p = Problem{Key: ":bad", Jobs: r.rows.Bad, Advice: AdviceBadRows(name), Detail: "A bad row makes no job."}
	if p.Title = fmt.Sprintf("Outbox %s has %s.", name, count(r.rows.Bad, "bad row")); r.rows.Held > 0 && r.rows.Reserved == 0 {
		p.Detail += fmt.Sprintf(" Bad rows hold back %s of their strict groups.", count(r.rows.Held, "later row"))
	}
	return p
}

func (r *relays) held(name string) (p Problem) {
	oldest := time.Duration(r.rows.HeldMS) * time.Millisecond
	if r.rows.Held == 0 || oldest < stuckRowsAfter {
		return p
	}
	p = Problem{
		Key: ":held", Jobs: r.rows.Held, Title: fmt.Sprintf("Outbox %s holds back %s.", name, count(r.rows.Held, "row")),
		Detail: fmt.Sprintf("The oldest has waited for %s.", span(oldest)),
	}
	var advice []string
	if r.rows.Bad > 0 && r.rows.Held > r.rows.Reserved {
		p.Detail += " A bad row of a strict group holds back the later rows of that group."
		advice = append(advice, statusCommand(name)+` shows the bad rows; correct each one that blocks a group and set its error to NULL, or delete it`)
	}
	if r.rows.Reserved > 0 {
		p.Detail += fmt.Sprintf(" The id of a cancelled job that Redis still keeps stops %s, and the later rows of a strict group wait too.", count(r.rows.Reserved, "row"))
		advice = append(advice, `the log of the relay names the row and its id; give the row another id, or delete it`)
	}
	p.Advice = cmp.Or(strings.Join(advice, "; "), statusCommand(name)+" shows the rows")
	return p
}

func (r *relays) setting(name string) (p Problem) {
	if r.warning == "" {
		return p
	}
	return Problem{
		Key: ":setting", Title: "A setting of the database can hide or change rows of outbox " + name + ".", Detail: "The relay warns: “" + r.warning + "”.",
		Advice: "do what the warning says; the relay checks again within a minute",
	}
}

// delay returns the problem for failing relays or for rows that have waited too long. If there are neither, the
// problem's Title is empty.
func (r *relays) delay(name string) (p Problem) {
	var details []string
	if oldest := time.Duration(r.rows.OldestMS) * time.Millisecond; oldest >= OutboxAfter {
		p.Title, p.Jobs = "Outbox "+name+" falls behind.", r.rows.Pending
		p.Advice = statusCommand(name) + ` shows whether the rows get fewer; if not, run "kelpie doctor" on a node with this outbox`
		details = append(details, fmt.Sprintf("It has %s, and the oldest has waited for %s.", count(r.rows.Pending, "pending row"), span(oldest)))
		if r.full != "" {
			p.Advice = AdviceFull(r.full)
			details = append(details, "Its rows for queue "+r.full+" wait because that queue is full.")
		}
	}
	if len(r.failing) > 0 {
		p.Title = fmt.Sprintf("The relay of outbox %s fails on %s.", name, strings.Join(first(r.failing, 5), ", "))
		p.Advice = `run "kelpie doctor" on ` + r.failing[0] + "; the relay continues by itself when the cause is gone"
		details = append(details, "The error is “"+r.err+"”.")
		if len(r.working) > 0 {
			details = append(details, "It works on "+strings.Join(first(r.working, 5), ", ")+".")
		}
	}
	p.Detail = strings.Join(details, " ")
	return p
}

var notInKey = regexp.MustCompile(`^[a-z]+://|[^A-Za-z0-9._-]+`)

// outboxKey returns the problem key of an outbox, such as outbox:db-5432-shop for postgres://db:5432/shop.
func outboxKey(name string) string { return string(RuleOutbox) + ":" + keyPart(name) }

// keyPart turns any name into a part of a problem's key.
func keyPart(name string) string {
	part := strings.Trim(notInKey.ReplaceAllString(name, "-"), "-")
	if part = part[max(len(part)-100, 0):]; jobdata.CheckName("", part) != nil {
		part += "-"
	}
	return part
}
