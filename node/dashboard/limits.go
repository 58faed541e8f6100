package dashboard

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator can change the limits of a queue or a group in a dialog, which shows all limits with their current
// values. Only the fields that the user has changed are stored. Storing all of them would undo what somebody else
// has changed in the meantime. A value that differs from the one that an app declares is called an override, and
// resetLimits removes it.

// queueLimits describes the settings of a queue that its counts do not show, and names the apps that declare
// settings. It returns "" if there are none.
func queueLimits(q queue.QueueInfo) string {
	var parts []string
	if q.Capacity > 0 {
		parts = append(parts, "Capacity: "+plural(q.Capacity, "open job", "open jobs")+".")
	}
	if q.DeadLimit > 0 {
		parts = append(parts, "Dead limit: "+number(q.DeadLimit)+".")
	}
	if q.Retention > 0 {
		parts = append(parts, "Default retention: "+jobdata.FormatDuration(q.Retention)+".")
	}
	if q.Rate.Jobs > 0 {
		parts = append(parts, "Rate: "+q.Rate.String()+".")
	}
	if defaults := limitsText(q.GroupActive, q.GroupRate, 0); defaults != "" {
		parts = append(parts, "Default of each group: "+defaults+".")
	}
	if declared := view.Declarations(q); declared != "" {
		parts = append(parts, "Declared: "+declared+".")
	}
	return strings.Join(parts, " ")
}

// overridesText describes the overrides of a queue, or is "".
func overridesText(q queue.QueueInfo) string {
	if all := view.Overrides(q); all != nil {
		return strings.Join(all, "; ") + "."
	}
	return ""
}

// formName is the name of a setting in the form.
func formName(s store.Setting) string { return strings.Replace(s.Name, "_active", "_limit", 1) }

func limitQueue(r *request, q queue.QueueInfo) error {
	text := "Limits count over all nodes, and 0 removes one. A rate is like 50/s or 100/m, and a retention like 12h or 7d."
	if q.DeclaredLimits() != nil {
		text += " A value that differs from the declared one is an override: it stays until somebody resets it."
	}
	fields := view.Map(store.Settings, func(s store.Setting) field { return field{capital(s.Label), formName(s), s.Of(q), s.Help} })
	return r.askForLimits(question{Title: "Limit " + q.Name, Text: text, Fields: fields}, func() error {
		var l queue.Limits
		for _, s := range store.Settings {
			if !r.hasChanged(formName(s)) {
				continue
			}
			err := s.Parse(&l, r.ungrouped(formName(s)))
			if err == nil {
				_, err = s.Encode(l) // it checks the range
			}
			if err != nil {
				return inField(formName(s), err)
			}
		}
		return r.finishAction(r.operator().LimitQueue(r.ctx, q.Name, l), r.back())
	})
}

func limitGroup(r *request, name string, g queue.GroupInfo) error {
	return r.askForLimits(question{
		Title: "Limit group " + g.Name, Text: "Limits count over all nodes, and 0 means no limit. A value that you change replaces the default.",
		Fields: []field{
			{"At most", "limit", strconv.Itoa(g.Limit), "active jobs"},
			{"Rate", "rate", g.Rate.String(), "such as 50/s or 100/m"},
			{"Weight", "weight", strconv.Itoa(g.Weight), "its share of the workers"},
		},
	}, func() error {
		var l queue.GroupLimit
		var wrongLimit, wrongRate, wrongWeight error
		if r.hasChanged("limit") {
			l.Active, wrongLimit = r.number("limit", 0, jobdata.MaxActive)
		}
		if r.hasChanged("rate") {
			l.Rate = new(queue.Rate)
			*l.Rate, wrongRate = jobdata.ParseRate("rate", r.ungrouped("rate"))
		}
		if r.hasChanged("weight") {
			l.Weight, wrongWeight = r.number("weight", 1, jobdata.MaxWeight)
		}
		if err := cmp.Or(wrongLimit, inField("rate", wrongRate), wrongWeight); err != nil {
			return err
		}
		return r.finishAction(r.operator().LimitGroup(r.ctx, name, g.Name, l), r.back())
	})
}

// askForLimits shows the dialog q, and calls set once the user has submitted it with a changed field. Hidden fields
// carry the values that the dialog first showed, so that hasChanged can tell which fields the user has touched.
func (r *request) askForLimits(q question, set func() error) error {
	q.Button, q.Hidden = "Set the limits", url.Values{}
	for _, f := range q.Fields {
		if !r.confirmed() {
			q.Hidden.Set("old_"+f.Name, f.Value)
		}
	}
	return r.askThen(q, func() error {
		changed := where(q.Fields, func(f field) bool { return r.hasChanged(f.Name) })
		if len(changed) == 0 {
			return r.done(r.back(), "No value has changed.")
		}
		if i := slices.IndexFunc(changed, func(f field) bool { return r.value(f.Name) == "" }); i >= 0 {
			return wrongField(changed[i].Name, "The field is empty. It had the value %.40s", r.value("old_"+changed[i].Name))
		}
		return set()
	})
}

func (r *request) hasChanged(name string) bool {
	return r.Form.Has(name) && r.value(name) != r.value("old_"+name)
}

func resetLimits(r *request, q queue.QueueInfo) error {
	overrides := overridesText(q)
	if overrides == "" {
		return r.done(r.back(), "No limit is overridden.")
	}
	if !r.confirmed() {
		return r.ask(question{Title: "Reset the limits of " + q.Name + "?", Text: "The declared values apply again. This ends these overrides: " + overrides, Button: "Reset"})
	}
	return r.finishAction(r.operator().ChangeLimits(r.ctx, q.Name, queue.Limits{}, false, true), r.back())
}
