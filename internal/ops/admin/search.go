package admin

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A search selects jobs by their content, with the fields Payload and Meta of a Selection. Even the number of
// matches reveals what jobs contain, so callers allow a search only to users with the role payload. For the same
// reason the audit log, which the role read can see, never records the search texts.

// Searches reports whether a selection looks at payloads or metadata.
func (s Selection) Searches() bool { return s.Payload != "" || len(s.Meta) > 0 }

// CheckPayload checks a text that an operator has given for Selection.Payload. It refuses an empty text, because
// that would select all jobs.
func CheckPayload(text string) error {
	return rule(text != "" && len(text) <= store.MaxSearchText, fmt.Sprintf("must be a part of the payload: 1 to %d bytes", store.MaxSearchText))
}

// AddPair parses one KEY=VALUE text of Selection.Meta, and returns m with that pair added.
func AddPair(m queue.Meta, pair string) (queue.Meta, error) {
	key, value, ok := strings.Cut(pair, "=")
	if !ok {
		return m, errors.New("must be KEY=VALUE")
	}
	if old, twice := m.Map()[key]; twice && old != value {
		return m, errors.New("must not repeat a key: a job must have all pairs, and has one value for each key")
	}
	m = m.With(key, value)
	return m, jobdata.MetaFault(m)
}

func (s Selection) searchFaults() (all []Fault) {
	if err := CheckPayload(s.Payload); err != nil && s.Payload != "" {
		all = append(all, Fault{"payload", s.Payload, err})
	}
	var m queue.Meta
	for _, pair := range s.Meta {
		var err error
		if m, err = AddPair(m, pair); err != nil {
			return append(all, Fault{"meta", pair, err})
		}
	}
	return all
}

func (s Selection) meta() queue.Meta {
	pairs := map[string]string{}
	for _, pair := range s.Meta {
		key, value, _ := strings.Cut(pair, "=")
		pairs[key] = value
	}
	return queue.MetaOf(pairs)
}

// SearchWords describes the search of a selection, such as `payload "4711"`. If texts is false, the description is
// `payload (hidden)` instead.
func (s Selection) SearchWords(texts bool) (parts []string) {
	add := func(name, text string) {
		if !texts {
			text = "(hidden)"
		}
		parts = append(parts, name+" "+text)
	}
	if s.Payload != "" {
		add("payload", strconv.Quote(s.Payload))
	}
	if len(s.Meta) > 0 {
		add("meta", s.meta().String())
	}
	return parts
}
