package limits

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// plan is what a node should put in force.
type plan struct {
	owners   []string // the stored names of its app
	limits   Set
	stamp    string
	all      apps
	nodes    []queue.NodeInfo             // the live ones
	unnamed  []queue.NodeInfo             // those whose limits it merges, the newest first
	verdicts map[string]scheduler.Verdict // by owner, on the limits that nobody declares
	since    time.Time                    // when their removal began to wait
}

// ownPlan returns the plan of a node that knows of no others.
func ownPlan(self queue.NodeInfo) plan {
	return plan{owners: []string{self.App}, limits: self.Limits, stamp: Stamp(self.Limits), all: apps{self.App: self}}
}

// merge makes it the plan of all files without an app.
func (p *plan) merge(ctx context.Context, s *store.Store, merged Set) error {
	p.owners = []string{scheduler.DefaultApp, scheduler.LimitsOnlyApp}
	p.limits, p.stamp, p.unnamed = merged, Stamp(merged), unnamedNodes(p.nodes)
	if scheduler.FilesDiffer(p.unnamed[0], p.unnamed) != "" {
		p.stamp += "+merged"
	}
	stored, err := s.LimitsStamp(ctx, scheduler.DefaultApp)
	if err != nil {
		return err
	}
	p.since = scheduler.ClockOf(p.nodes)
	if words := strings.Split(stored, " "); len(words) > 1 && words[0] == p.stamp {
		p.since = time.UnixMilli(jobdata.ParseInt(words[1]))
	}
	p.verdicts, err = scheduler.Judge(ctx, s, p.nodes, p.since)
	return err
}

func (p plan) queues() []string { return slices.Collect(maps.Keys(p.limits)) }

// sparingStamp is the stamp while some limits stay only because of the verdicts: "STAMP MS OWNER...".
func (p plan) sparingStamp() string {
	stamp := fmt.Sprintf("%s %d", p.stamp, p.since.UnixMilli())
	for _, owner := range p.owners {
		if p.verdicts[owner] != scheduler.Remove {
			stamp += " " + owner
		}
	}
	return stamp
}

func (p plan) hasStamp(stamp string) bool { return stamp == p.stamp || stamp == p.sparingStamp() }

// changes returns what must change in the declarations of a queue, and whether a removal has to wait.
func (p plan) changes(d store.Declarations) (changed []store.Declaration, spared bool) {
	for _, s := range store.Settings {
		old := d.Fields[s.Name]
		_, owner, _ := strings.Cut(old, " ")
		if p.limits[d.Queue][s.Name] == "" && !slices.Contains(p.owners, owner) {
			continue
		}
		wanted := ""
		for _, candidate := range slices.Concat([]string{owner}, p.owners, slices.Sorted(maps.Keys(p.all))) {
			if wanted = declaration(p.all[candidate], d.Queue, s); wanted != "" {
				break
			}
		}
		if wanted == "" && p.verdicts[owner] != scheduler.Remove {
			spared = true
		} else if wanted != old || d.Removed {
			changed = append(changed, store.Declaration{Setting: s, Old: old, New: wanted})
		}
	}
	return changed, spared
}

// auditEntries returns the audit entries of the values that self has changed, one for each node whose
// declarations are the cause.
func (p plan) auditEntries(self queue.NodeInfo, q string, changed []store.Declaration) (entries []store.DeclaredChange) {
	texts := map[string][]string{} // by session
	for _, d := range changed {
		old, _, _ := strings.Cut(d.Old, " ")
		value, owner, _ := strings.Cut(d.New, " ")
		by := self
		if n, found := source(p.unnamed, q, d.Setting.Name); found {
			by = n
		} else if owner != "" {
			by = p.all[owner]
		}
		if value == "" {
			texts[by.Session] = append(texts[by.Session], fmt.Sprintf("%s %s no longer declared", d.Setting.Name, d.Setting.Format(old)))
		} else if value != old {
			texts[by.Session] = append(texts[by.Session], fmt.Sprintf("%s %s declared", d.Setting.Name, d.Setting.Format(value)))
		}
	}
	for _, n := range p.nodes {
		if own := texts[n.Session]; own != nil {
			entries = append(entries, scheduler.ChangeBy(n, store.ActionLimit, q, "", strings.Join(own, ", ")))
		}
	}
	return entries
}
