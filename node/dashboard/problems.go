package dashboard

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/queue"
)

// Package overview finds problems, and gives each a piece of advice for the command line. In the dashboard a
// problem is a card, and buttons replace that advice where possible. One button repairs the problem, such as "Retry
// 182", and is shown only to a user with the needed roles. Another leads to the jobs, queue or schedule concerned.

// problemCard is a problem as a page shows it.
type problemCard struct {
	overview.Problem
	ShowsAdvice bool
	Buttons     []cardButton
}

// cardButton is a link. If Posts is set, it is a button that starts an action instead.
type cardButton struct {
	Label, Address string
	Main, Posts    bool
}

// showsAdvice reports whether a card shows the advice for the command line, because no button can replace it.
func showsAdvice(p overview.Problem) bool {
	isOfSchedule := (p.Rule == overview.RuleSchedule || p.Rule == overview.RuleLine) && p.Job == ""
	return p.Action == "" || p.Rule == overview.RuleStalled || isOfSchedule
}

// Card returns the card of a problem. For dead jobs it moves the error into the title, so that several cards about
// the same kind can be told apart.
func (f frame) Card(p overview.Problem) problemCard {
	if p.Rule == overview.RuleDead {
		at := slices.IndexFunc(f.Snapshot.Dead, func(g overview.DeadGroup) bool { return g.Cause == p.Cause && g.Queue == p.Queue && g.Example != "" })
		if at >= 0 {
			g := f.Snapshot.Dead[at]
			p.Title = strings.TrimSuffix(p.Title, ".") + ": “" + g.Example + "”"
			p.Detail = strings.TrimSpace(strings.TrimPrefix(p.Detail, g.ErrorSentence()))
		}
	}
	card := problemCard{Problem: p, ShowsAdvice: showsAdvice(p)}
	if repair, isAllowed := f.repairButton(p); isAllowed {
		card.Buttons = append(card.Buttons, repair)
	}
	if p.Rule == overview.RuleMissed {
		return f.missedCard(card)
	}
	if p.Action == overview.ActionSchedule && p.Job != "" {
		card.Buttons = append(card.Buttons, cardButton{Label: "Show run", Address: jobURL(p.Queue, p.Job), Main: true})
	}
	if show := f.showButton(p); show.Label != "" {
		card.Buttons = append(card.Buttons, show)
	}
	return card
}

// missedCard completes the card of missed ticks. If several schedules have missed ticks, it leads to their list,
// because an operator decides for each schedule whether its old ticks are still worth running.
func (f frame) missedCard(card problemCard) problemCard {
	if len(card.Parts) > 1 {
		card.Buttons = []cardButton{{Label: "Show schedules", Address: "/schedules", Main: true}}
		return card
	}
	if s := f.Snapshot.Schedule(card.Schedule); s != nil && f.Operate {
		if err := scheduler.CheckCatchUp(s, f.Snapshot.Served.Live); err != nil {
			card.Detail = strings.TrimSpace(card.Detail + " " + sentence(err.Error()))
		}
	}
	if run := f.MissedButton(card.Schedule); run != nil {
		card.Buttons = append(card.Buttons, *run)
	}
	if show := f.showButton(card.Problem); show.Label != "" {
		card.Buttons = append(card.Buttons, show)
	}
	return card
}

// MissedButton returns the button that runs the missed ticks for which a schedule is reported. It returns nil if
// there are none, or if the caller cannot run them now.
func (f frame) MissedButton(name string) *cardButton {
	s := f.Snapshot.Schedule(name)
	if s == nil || queuecontrol.Private.Watch(s).Missed.Ticks == 0 || !f.Operate || scheduler.CheckCatchUp(s, f.Snapshot.Served.Live) != nil {
		return nil
	}
	return &cardButton{Label: "Run " + plural(queuecontrol.Private.Watch(s).Missed.Ticks, "missed tick"), Address: missedURL(name, queuecontrol.Private.Watch(s).Missed), Main: true, Posts: true}
}

// repairButton returns the action that ends a problem, if there is one and the caller has its roles.
func (f frame) repairButton(p overview.Problem) (b cardButton, isAllowed bool) {
	post := func(label, path string, pairs ...any) cardButton {
		return cardButton{Label: label, Address: link(path, pairs...), Main: true, Posts: true}
	}
	switch p.Action {
	case overview.ActionRetry:
		return post("Retry "+number(p.Jobs), retryJobs.path, "state", queue.Dead, "queue", p.Queue, "cause", p.Cause, "all", 1), f.MayRetry()
	case overview.ActionResume:
		return post("Resume", queueURL(p.Queue)+"/resume"), f.Operate
	case overview.ActionSetPayload:
		b = cardButton{Label: "Edit the payload", Address: jobURL(p.Queue, p.Job) + "/edit", Main: true}
		if p.Jobs > 1 {
			b.Label = "Edit the newest"
		}
	case overview.ActionSetKind:
		b = post("Edit jobs", editJobs.path, "queue", p.Queue, "kind", p.Kinds[0], "all", 1)
		if len(p.Kinds) > 1 { // they need different new kinds
			b.Label = fmt.Sprintf("Edit %.24s", p.Kinds[0])
		}
	case overview.ActionSetQueue:
		b = post("Move jobs", moveJobs.path, "queue", p.Queue, "all", 1)
	case overview.ActionFinishMove:
		b = post("Finish the move", moveJobs.path, "job", p.Queue+"/"+p.Job, "set_queue", p.Target)
	case overview.ActionNodes:
		// not the main button: the queue had a node, which will probably come back
		if p.Rule == overview.RuleUnserved && f.Snapshot.Served.Nodes() > 0 {
			b = post("Move jobs", moveJobs.path, "queue", p.Queue, "all", 1)
			b.Main = false
		}
	}
	return b, b.Label != "" && f.MayEdit()
}

// showButton returns the link to what a problem is about, such as its jobs. The label is empty if there is no such
// link, or if the current page shows that already.
func (f frame) showButton(p overview.Problem) cardButton {
	jobs := link("/jobs", "queue", p.Queue)
	switch p.Action {
	case overview.ActionRetry, overview.ActionSetPayload:
		return cardButton{Label: "Show jobs", Address: link(jobs, "state", queue.Dead, "cause", p.Cause)}
	case overview.ActionSetKind, overview.ActionSetQueue:
		return cardButton{Label: "Show jobs", Address: link(jobs, "kind", strings.Join(p.Kinds, ","))}
	case overview.ActionDead:
		return cardButton{Label: "Show jobs", Address: link(jobs, "state", queue.Dead, "since", "1h"), Main: true}
	case overview.ActionJob:
		return cardButton{Label: "Show job", Address: jobURL(p.Queue, p.Job), Main: true}
	case overview.ActionSchedule:
		if f.Title == p.Schedule {
			return cardButton{}
		}
		return cardButton{Label: "Show schedule", Address: "/schedules/" + p.Schedule}
	case overview.ActionFlow:
		if p.Flow == "" {
			return cardButton{Label: "Show flows", Address: "/flows?state=failed", Main: true}
		}
		return cardButton{Label: "Show flow", Address: flowURL(p.Flow), Main: true}
	case overview.ActionGroups:
		return cardButton{Label: "Show groups", Address: queueURL(p.Queue) + "#groups"}
	case overview.ActionNodes:
		return cardButton{Label: "Show nodes", Address: "/nodes"}
	}
	switch {
	case p.Queue != "" && f.Tab != "queues":
		return cardButton{Label: "Show queue", Address: queueURL(p.Queue)}
	case p.Rule == overview.RuleBehind:
		return cardButton{Label: "Show active jobs", Address: link(jobs, "state", queue.Active)}
	}
	return cardButton{}
}
