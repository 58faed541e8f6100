package dashboard

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/queue"
)

// A search is the parameters payload and meta of a filter. Only the role payload may use them. It
// makes Redis read every job, so a page searches once, and does not update its list.

// search returns these parameters as they were given: a space is a part of the text.
func (r *request) search() admin.Selection {
	return admin.Selection{Payload: r.Form.Get("payload"), Meta: where(r.Form["meta"], func(pair string) bool { return pair != "" })}
}

// selectsAll reports whether an action is for all jobs that match. The list of a search names this
// field found. It counts only with the search, so that a request without that changes no job.
func (r *request) selectsAll() bool {
	return r.value("all") != "" || r.value("found") != "" && r.search().Searches()
}

// MetaFields returns the values of the filter's fields for metadata. The last one is empty.
func (f frame) MetaFields() []string { return append(f.r.search().Meta, "") }

// PayloadText returns the text that the filter looks for in payloads.
func (f frame) PayloadText() string { return f.r.search().Payload }

// searchesFor returns the searches that the caller can make for a text, the likeliest one first.
func (r *request) searchesFor(text string) (all []searchResult) {
	if !r.caller.Has(access.Payload) {
		return nil
	}
	if _, err := admin.AddPair(queue.Meta{}, text); err == nil {
		all = append(all, searchResult{What: "metadata", URL: link("/jobs", "meta", text)})
	}
	if admin.CheckPayload(text) == nil {
		all = append(all, searchResult{What: "payloads", URL: link("/jobs", "payload", text)})
	}
	return all
}

// OtherSearches returns the other places in which the caller can look for the text of this page.
func (f frame) OtherSearches() []searchResult {
	text, s := f.r.value("q"), f.r.search()
	if s.Payload != "" {
		text = s.Payload
	} else if len(s.Meta) == 1 {
		text = s.Meta[0]
	}
	if text == "" {
		return nil
	}
	all := append(f.r.searchesFor(text), searchResult{What: "errors", URL: link("/jobs", "error", text)})
	own, _ := f.r.selection() // the page has checked it
	return where(all, func(o searchResult) bool { return o.URL != own.address("/jobs") })
}

// reached says how far a list has come that has ended before its page was full.
func (l jobList) reached() string {
	if l.next == "" || len(l.jobs) == jobsPerPage {
		return ""
	}
	at, _ := parseJobCursor(l.next) // list has written it
	return fmt.Sprintf("The search has reached the %s jobs of queue %s.", listedStates[at.state], at.queue)
}
