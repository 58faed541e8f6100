package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// After a move, or a dry run, the operator must know whether asynq can be switched off. The report answers that.
// For each queue it says how many tasks were moved, and it lists every task that is left in asynq, with the reason.
// It is printed as tables, or with --json as one object.

type report struct {
	DryRun bool              `json:"dry_run"`
	Queues []*queueReport    `json:"queues"`
	Kinds  map[string]string `json:"kinds"` // the kind in Kelpie for each task type
	Left   []leftTask        `json:"left"`  // empty after an error
	Notes  []string          `json:"notes"`
	Error  string            `json:"error,omitempty"`
}

// queueReport is the result for one queue. Its counts of states are from before the move.
type queueReport struct {
	Queue     string `json:"queue"`
	To        string `json:"to"` // "" if Kelpie does not allow the name
	Pending   int    `json:"pending"`
	Scheduled int    `json:"scheduled"`
	Retry     int    `json:"retry"`
	Archived  int64  `json:"archived"`
	Completed int64  `json:"completed"`
	Moved     int    `json:"moved"` // in a dry run, the tasks that could be moved
	Left      int    `json:"left"`
}

type leftTask struct {
	Queue  string `json:"queue"`
	ID     string `json:"id"`
	Type   string `json:"type"`
	State  string `json:"state"`
	Reason string `json:"reason"`
}

func (q *queueReport) count(state string) {
	switch state {
	case "pending":
		q.Pending++
	case "scheduled":
		q.Scheduled++
	case "retry":
		q.Retry++
	}
}

func (r *report) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *report) addLeft(queue string, tasks []leftTask) {
	r.Left = append(r.Left, tasks...)
	for _, q := range r.Queues {
		if q.Queue == queue {
			q.Left = len(tasks)
		}
	}
}

func (r *report) print(stdout io.Writer, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(stdout).Encode(r)
	}
	if len(r.Queues) == 0 {
		return nil
	}
	out := bufio.NewWriter(stdout)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	r.printTables(w)
	fmt.Fprintln(w)
	var moved, ended int64
	for _, q := range r.Queues {
		moved, ended = moved+int64(q.Moved), ended+q.Archived+q.Completed
	}
	for _, note := range r.Notes {
		fmt.Fprintf(w, "Note: %s.\n", note)
	}
	if ended > 0 {
		fmt.Fprintf(w, "Note: archived and completed tasks stay in asynq (%d).\n", ended)
	}
	switch {
	case r.DryRun:
		fmt.Fprintf(w, "%d can be moved, %d would be left. Nothing was changed: add --yes to move them.\n", moved, len(r.Left))
	case r.Error != "":
		fmt.Fprintf(w, "%d moved. The move is not finished.\n", moved)
	default:
		fmt.Fprintf(w, "%d moved, %d left.\n", moved, len(r.Left))
	}
	return cmp.Or(w.Flush(), out.Flush())
}

func (r *report) printTables(w io.Writer) {
	moved := "MOVED"
	if r.DryRun {
		moved = "TO MOVE"
	}
	fmt.Fprintf(w, "QUEUE\tIN KELPIE\tPENDING\tSCHEDULED\tRETRY\t%s\tLEFT\n", moved)
	for _, q := range r.Queues {
		left := strconv.Itoa(q.Left)
		if r.Error != "" {
			left = "?"
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%d\t%s\n", cell(q.Queue), cell(q.To), q.Pending, q.Scheduled, q.Retry, q.Moved, left)
	}
	if len(r.Kinds) > 0 {
		fmt.Fprintln(w, "\nTYPE\tKIND")
	}
	for _, typ := range slices.Sorted(maps.Keys(r.Kinds)) {
		fmt.Fprintf(w, "%s\t%s\n", cell(typ), r.Kinds[typ])
	}
	if len(r.Left) > 0 {
		fmt.Fprintln(w, "\nLEFT IN\tID\tTYPE\tSTATE\tREASON")
	}
	for _, t := range r.Left {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", cell(t.Queue), cell(t.ID), cell(t.Type), cell(t.State), t.Reason)
	}
}

// cell formats a name for a table. asynq allows any text as a name, so cell quotes a name that contains spaces or
// special characters.
func cell(s string) string {
	if quoted := strconv.Quote(s); len(quoted) > len(s)+2 || strings.Contains(s, " ") {
		return quoted
	}
	return cmp.Or(s, "-")
}
