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
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Before a node writes limits, it must work out what each queue should contain. That depends on more than its own
// configuration file: another app may own a setting, the files that name no app are merged, and the removal of a
// limit may have to wait. A plan gathers these facts and computes the changes for each queue. applier.go writes
// them.

// plan is what a node should put in force.
type plan struct {
	owners   []string // the names under which the node's app is stored
	limits   Set
	stamp    string // the hash of the field limits
	all      apps
	nodes    []nodestore.NodeInfo         // all live nodes
	unnamed  []nodestore.NodeInfo         // the nodes without an app, whose limits are merged; the newest first
	verdicts map[string]scheduler.Verdict // by owner: whether limits that no live node declares may be removed
	since    time.Time                    // when the removal of those limits began to wait
}

// ownPlan returns the plan of a node that knows of no others.
func ownPlan(self nodestore.NodeInfo) plan {
	return plan{owners: []string{self.App}, limits: self.Limits, stamp: Stamp(self.Limits), all: apps{self.App: self}}
}

// merge turns p into the common plan of all nodes whose files name no app. merged contains their limits.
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

// sparingStamp returns the stamp to store while some limits are spared, which means that no node declares them but
// p.verdicts does not allow their removal yet. Its form is "STAMP MS OWNER...", where MS is p.since.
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

// changes returns what must change in the declarations of a queue. spared reports that a removal has to wait. If
// several apps declare a setting, its current owner comes first, then this node's app, then the others by name.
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

// auditEntries returns the audit entries for the values that self has changed. A change is attributed to the node
// that declares the new value, which need not be self. There is one entry for each such node.
func (p plan) auditEntries(self nodestore.NodeInfo, q string, changed []store.Declaration) (entries []store.DeclaredChange) {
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
