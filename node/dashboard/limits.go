package dashboard

import (
	"cmp"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// queueLimits describes the settings of a queue that its counts do not show, and names the apps
// that declare some. It may be "".
func queueLimits(q queue.QueueInfo) string {
	var parts []string
	if q.Capacity > 0 {
		parts = append(parts, "Capacity: "+plural(q.Capacity, "open job", "open jobs")+".")
	}
	if q.DeadLimit > 0 {
		parts = append(parts, "Dead limit: "+number(q.DeadLimit)+".")
	}
	if q.Retention > 0 {
		parts = append(parts, "Default retention: "+store.FormatDuration(q.Retention)+".")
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
	if !r.confirmed() {
		text := "Limits count over all nodes, and 0 removes one. A rate is like 50/s or 100/m, and a retention like 12h or 7d."
		if q.DeclaredLimits() != nil {
			text += " A value that differs from the declared one is an override: it stays until somebody resets it."
		}
		return r.askForLimits(question{Title: "Limit " + q.Name, Text: text, Fields: view.Map(store.Settings, func(s store.Setting) field {
			return field{strings.ToUpper(s.Label[:1]) + s.Label[1:], formName(s), s.Of(q), s.Help}
		})})
	}
	f := limitForm{request: r}
	var l queue.Limits
	for _, s := range store.Settings {
		if text, ok := f.changedValue(formName(s)); ok {
			f.err = cmp.Or(f.err, s.Parse(&l, text))
		}
	}
	if f.err != nil || l == (queue.Limits{}) {
		return f.unchanged()
	}
	return r.finishAction(r.operator().LimitQueue(r.ctx, q.Name, l), r.back())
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
