package overview

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// OutboxAfter is how long a row can wait before its outbox needs an operator.
const OutboxAfter = time.Minute

// AdviceBadRows is shared with "kelpie doctor".
const AdviceBadRows = `"kelpie outbox status" shows their errors; correct each row and set its error to NULL, or delete it`

// relays are the reports of all nodes about one outbox.
type relays struct {
	working, failing []string // names of nodes
	err              string   // of the first failing one
	full             string   // a queue whose rows wait because it is full
	rows             queue.OutboxInfo
}

// add takes the counts of a failing relay only while none works: they may be old.
func (r *relays) add(node string, o queue.OutboxInfo) {
	r.full = cmp.Or(r.full, o.FullQueue)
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
}

// outboxProblems judges each outbox once, however many nodes relay it. Bad rows have a key of
// their own: they can stay for days, and must not hide a later outage from notifications.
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
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		r, key := byName[name], outboxKey(name)
		if p := r.delay(name); p.Title != "" {
			p.Key, p.Rule = key, RuleOutbox
			all = append(all, p)
		}
		if r.rows.Bad > 0 {
			all = append(all, Problem{
				Key: key + ":bad", Rule: RuleOutbox, Jobs: r.rows.Bad, Advice: AdviceBadRows,
				Title: fmt.Sprintf("Outbox %s has %s.", name, count(r.rows.Bad, "bad row")), Detail: "A bad row makes no job.",
			})
		}
	}
	return all
}

// delay describes failing relays and old rows. Without them the problem has no title.
func (r *relays) delay(name string) (p Problem) {
	var details []string
	if oldest := time.Duration(r.rows.OldestMS) * time.Millisecond; oldest >= OutboxAfter {
		p.Title, p.Jobs = "Outbox "+name+" falls behind.", r.rows.Pending
		p.Advice = `"kelpie outbox status" shows whether the rows get fewer; if not, run "kelpie doctor" on a node with this outbox`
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

// outboxKey makes outbox:db-5432-shop of postgres://db:5432/shop.
func outboxKey(name string) string { return string(RuleOutbox) + ":" + keyPart(name) }

// keyPart turns any name into a part of a problem's key.
func keyPart(name string) string {
	part := strings.Trim(notInKey.ReplaceAllString(name, "-"), "-")
	if part = part[max(len(part)-100, 0):]; store.CheckName("", part) != nil {
		part += "-"
	}
	return part
}
