package outbox

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

// The jobs of a strict group must run in order, so a row of the outbox must not overtake an earlier row of its
// group. Suppose that rows 7, 8 and 9 belong to the strict group "order-42", and row 7 is bad: its options are
// invalid, so it cannot become a job. Rows 8 and 9 are then held, which means that they stay in the table until
// someone corrects or deletes row 7. Other rows are relayed as usual.
//
// A row also waits, and holds the later rows of its strict group, while its job ID is reserved because a job with
// that ID was just cancelled or removed.
//
// The options of a bad row may not even be valid JSON, so readGroup makes a best guess at its group.

// blocksGroup begins the column error of a bad row in a strict group, as in "blocks group order-42: ...". From this
// text, every relay can tell which group is blocked without parsing the row again.
const blocksGroup = "blocks group "

// badRowOf returns a bad row with the text for its column error.
func badRowOf(key rowKey, r *queue.Request, why error) badRow {
	if isStrict(r) {
		return badRow{key, blocksGroup + r.Group + ": " + why.Error()}
	}
	return badRow{key, why.Error()}
}

func isStrict(r *queue.Request) bool { return r.Order == queue.OrderStrict && r.Group != "" }

// holds decides which rows must wait. Each read of the table creates a new value of this type, and shows it the
// rows in the order of seq, the table's primary key. The row that blocks a group comes before the rows that it
// holds, so no relay has to remember a blocked group between reads. Nothing is written to a held row.
type holds struct {
	reserved map[string]time.Time // by uuid: when to try a row again whose id was reserved
	now      time.Time
	blocked  map[groupKey]int64 // the seq of the first row that blocks the group
}

// groupKey names a group in a queue. If the queue name of a blocking row is invalid, queue is "", and the group is
// blocked in all queues.
type groupKey struct{ queue, group string }

func newHolds(reserved map[string]time.Time, now time.Time) *holds {
	return &holds{reserved, now, map[groupKey]int64{}}
}

// admits reports whether a row may be relayed: it has no error, and need not wait. If the row blocks its group,
// admits records that for the later rows.
func (h *holds) admits(r *row) bool {
	if r.marked.Valid {
		if rest, ok := strings.CutPrefix(r.marked.String, blocksGroup); ok {
			group, _, _ := strings.Cut(rest, ": ")
			h.block(r, group)
		}
		return false
	}
	retryAt, reserved := h.reserved[r.outcome.UUID]
	if !reserved && len(h.blocked) == 0 {
		return true
	}
	if r.request.Group == "" {
		r.readGroup()
	}
	if reserved && isStrict(&r.request) {
		h.block(r, r.request.Group)
	}
	for _, name := range [...]string{r.request.Queue, ""} {
		if seq, ok := h.blocked[groupKey{name, r.request.Group}]; ok && seq < r.key.seq {
			return false
		}
	}
	return !h.now.Before(retryAt)
}

func (h *holds) block(r *row, group string) {
	key := groupKey{r.request.Queue, group}
	if jobdata.CheckName("queue", key.queue) != nil {
		key.queue = ""
	}
	if seq, ok := h.blocked[key]; group != "" && (!ok || r.key.seq < seq) {
		h.blocked[key] = r.key.seq
	}
}

// groupField finds the fields group and order in options that are not valid JSON.
var groupField = regexp.MustCompile(`"(group|order)"\s*:\s*("[^"\\]*")`)

// resemblesGroup reports whether the name of a field may be a misspelling of "group", such as "grup": it contains
// at least four of the five letters. That is true of no other option. A wrong guess only delays a group until the
// bad row is corrected.
func resemblesGroup(name string) bool {
	found := 0
	for _, letter := range "group" {
		if strings.ContainsRune(strings.ToLower(name), letter) {
			found++
		}
	}
	return found >= 4
}

// readGroup sets r.request.Group, and sets r.request.Order if the group is strict. It works even if other options
// are invalid or the JSON is broken, because a bad row must still hold back its group.
func (r *row) readGroup() {
	r.request.Group, r.request.Order = "", ""
	var misspelt string // the value of an unknown field that resembles "group"
	take := func(name string, value []byte) {
		switch {
		case value[0] != '"':
		case name == "group" && jobdata.CheckGroup(input.Unquote(value)) == nil:
			r.request.Group = input.Unquote(value)
		case name == "order" && !slices.Contains([]queue.Order{"", queue.OrderSkipDead}, queue.Order(input.Unquote(value))),
			name != "id" && name != "unique" && input.Unquote(value) == "strict": // the value or the name may be misspelt
			r.request.Order = queue.OrderStrict
		case misspelt == "" && resemblesGroup(name) && jobdata.CheckGroup(input.Unquote(value)) == nil:
			misspelt = input.Unquote(value)
		}
	}
	if text := bytes.TrimSpace(plaintext.Decode(r.options)); bytes.HasPrefix(text, []byte("{")) && json.Valid(text) {
		for name, value := range input.Fields(text) {
			take(name, value)
		}
	} else {
		for _, field := range groupField.FindAllSubmatch(text, 10) {
			if json.Valid(field[2]) {
				take(string(field[1]), field[2])
			}
		}
	}
	if r.request.Group == "" && r.request.Order == queue.OrderStrict {
		r.request.Group = misspelt
	}
	if r.request.Group == jobdata.HostGroup {
		_ = input.PrepareWebhook(&r.request)
	}
}
