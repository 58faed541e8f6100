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

// blocksGroup begins the error of a bad strict row. The group, a colon and a space follow. No error
// of release 1.4 begins so.
const blocksGroup = "blocks group "

// badRowOf returns the error for the table.
func badRowOf(key rowKey, r *queue.Request, why error) badRow {
	if isStrict(r) {
		return badRow{key, blocksGroup + r.Group + ": " + why.Error()}
	}
	return badRow{key, why.Error()}
}

func isStrict(r *queue.Request) bool { return r.Order == queue.OrderStrict && r.Group != "" }

// holds decides which rows must wait. It sees the rows of one snapshot in the order of seq, so no
// relay has to remember a blocked group. A held row stays as it is in the table.
type holds struct {
	reserved map[string]time.Time // by uuid: when to try a row again whose id was reserved
	now      time.Time
	blocked  map[groupKey]int64 // the seq of the first row that blocks the group
}

// groupKey names a group. A row with an invalid queue blocks its group in all queues, under "".
type groupKey struct{ queue, group string }

func newHolds(reserved map[string]time.Time, now time.Time) *holds {
	return &holds{reserved, now, map[groupKey]int64{}}
}

// admits reports whether a row is pending and need not wait. It notes the group that the row blocks.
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
	if queue.CheckName("queue", key.queue) != nil {
		key.queue = ""
	}
	if seq, ok := h.blocked[key]; group != "" && (!ok || r.key.seq < seq) {
		h.blocked[key] = r.key.seq
	}
}

// groupField finds group and order in broken JSON.
var groupField = regexp.MustCompile(`"(group|order)"\s*:\s*("[^"\\]*")`)

// resemblesGroup reports whether a name has at least four of the five letters of "group". No other
// option has. A wrong guess only delays a group until the bad row is corrected.
func resemblesGroup(name string) bool {
	found := 0
	for _, letter := range "group" {
		if strings.ContainsRune(strings.ToLower(name), letter) {
			found++
		}
	}
	return found >= 4
}

// readGroup sets the group of the request and whether it is strict, also if other options are bad.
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
