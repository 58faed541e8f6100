package dashboard

import (
	"errors"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Many actions ask for a confirmation first, and some need values too, such as a new limit. That dialog is called a
// question. The server remembers nothing while the user decides: the question carries all fields of the request,
// and the answer sends them again with "confirmed=yes". If a value is wrong, the question comes back with the error
// and with what the user has typed.

// question is the dialog that an action shows before it acts.
type question struct {
	Title, Text, Button string
	Harm                bool       // the action cannot be undone
	Hidden              url.Values // more fields, such as the count that the user saw
	Fields              []field
	Boxes               []field // checkboxes; one with a Value is checked

	Suggestions map[string][]string // values to suggest, by the name of a field
	Refusal     error               // why the last answer was refused, or nil
}

// field is an input of a question. The page shows Label, then the input with Value, then the text After. A value in
// the request replaces Value, so that a question comes back with all that the user has typed.
type field struct{ Label, Name, Value, After string }

// fieldError is a wrong value in a field.
type fieldError struct {
	error
	name string
}

func (e fieldError) Unwrap() error { return e.error }

// wrongField returns the refusal of a value. The text says the rule, and the question adds the label of the field.
func wrongField(name, format string, args ...any) error {
	return fieldError{fail(http.StatusBadRequest, format, args...), name}
}

// inField returns err as the refusal of a field, or nil if err is nil.
func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	return fieldError{err, name}
}

// fieldOf returns the name of the field that an error refuses, or "".
func fieldOf(err error) string {
	wrong, _ := errors.AsType[fieldError](err)
	return wrong.name
}

// Wrong returns the name of the field that was refused, or "".
func (q question) Wrong() string { return fieldOf(q.Refusal) }

// confirmed reports whether the request is the answer to a question.
func (r *request) confirmed() bool { return r.PostForm.Get("confirmed") == "yes" }

// ask shows a question. An action begins with: if !r.confirmed() { return r.ask(...) }.
func (r *request) ask(q question) error {
	hidden := url.Values{}
	maps.Copy(hidden, r.PostForm)
	maps.Copy(hidden, q.Hidden)
	hidden.Set("confirmed", "yes")
	hidden.Set("back", r.back())
	hidden.Del("once") // the question is a form of its own
	for _, fields := range [][]field{q.Fields, q.Boxes} {
		for i, f := range fields {
			hidden.Del(f.Name)
			if r.Form.Has(f.Name) {
				fields[i].Value = r.Form.Get(f.Name)
			}
		}
	}
	q.Hidden = hidden
	status := http.StatusOK
	if q.Refusal != nil {
		var text string
		status, _, text = r.explain(q.Refusal)
		if i := slices.IndexFunc(q.Fields, func(f field) bool { return f.Name == q.Wrong() }); i >= 0 && !strings.HasPrefix(text, q.Fields[i].Label) {
			text = q.Fields[i].Label + ": " + text
		}
		q.Refusal = reworded{q.Refusal, text}
	}
	return r.renderStatus(status, "ask", q.Title, q)
}

// askThen shows a question with fields, and calls act for its answer. If act fails, the question comes back.
func (r *request) askThen(q question, act func() error) error {
	if r.confirmed() {
		q.Refusal = act()
		if q.Refusal == nil {
			return nil
		}
	}
	return r.ask(q)
}

// groupedDigits matches a number as the pages write it, at the start of a text: 10,000 or 1,200/m, but not 1,5.
var groupedDigits = regexp.MustCompile(`^\d{1,3}(,\d{3})+\b`)

// ungrouped returns a parameter with the thousands separators removed from its leading number.
func (r *request) ungrouped(name string) string {
	return groupedDigits.ReplaceAllStringFunc(r.value(name), func(n string) string { return strings.ReplaceAll(n, ",", "") })
}

// number reads a field with a whole number. It returns nil for an empty field.
func (r *request) number(name string, least, most int) (*int, error) {
	if r.value(name) == "" {
		return nil, nil
	}
	n, err := strconv.Atoi(r.ungrouped(name))
	if err != nil || n < least || n > most {
		return nil, wrongField(name, "%.40q must be a number from %s to %s", r.value(name), number(least), number(most))
	}
	return &n, nil
}
