package dashboard

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator who knows only an order number can search the payloads and the metadata of jobs, with the filter
// parameters payload and meta. This needs the role payload, because the matches reveal what jobs contain. A search
// makes Redis read every job. So the page searches only once, and does not update its list as other pages do.

// search returns the parameters payload and meta. It does not trim them, because a space can be part of the text.
func (r *request) search() admin.Selection {
	return admin.Selection{Payload: r.Form.Get("payload"), Meta: where(r.Form["meta"], func(pair string) bool { return pair != "" })}
}

// selectsAll reports whether an action is meant for all jobs that match the filter. The list of a search sends the
// field "found" instead of the field "all". That field counts only together with the search, so that a request
// which has lost the search cannot change all jobs.
func (r *request) selectsAll() bool {
	return r.value("all") != "" || r.value("found") != "" && r.search().Searches()
}

// MetaFields returns the values of the filter's input fields for metadata, followed by an empty field for another
// pair.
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

// reached returns a sentence that says how far a search has come, if it ran out of time before its page was full.
// Otherwise it returns "".
func (l jobList) reached() string {
	if l.next == "" || len(l.jobs) == jobsPerPage {
		return ""
	}
	at, _ := parseJobCursor(l.next) // list has written it
	return fmt.Sprintf("The search has reached the %s jobs of queue %s.", listedStates[at.state], at.queue)
}
