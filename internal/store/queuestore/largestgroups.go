package queuestore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
)

// An operator wants to know which groups of a queue, for example which tenants, have the most waiting jobs, or she
// looks for a group by a part of its name (the argument "part" below). Redis keeps no index for either question,
// because each enqueue would have to update it. So the answer takes two calls, which a caller can repeat at
// different intervals: SearchGroups goes through all groups in short steps, and RankGroups reads the few groups
// that the search has found.
//
// A new job first waits "unsorted" in the queue's inbox, until a node sorts it into the lane of its group. A lane
// is the part of the queue that stores the waiting jobs of one group. The unsorted jobs of a group can only be
// estimated, from a sample of the inbox.

const (
	// MaxGroupMatches is how many matching groups a search counts, and the most that a caller may ask for.
	MaxGroupMatches = 1000

	// DefaultLargestGroups is how many groups a search by name lists if the user gives no number.
	DefaultLargestGroups = 100

	fieldsPerScan = 2000 // for each HSCAN of the hash groups, which has about two fields for each group
	inboxSample   = 200  // how many jobs of the inbox a sample reads
)

// GroupSearch is the result of SearchGroups.
type GroupSearch struct {
	Names   []string // all groups that match, or only the largest of them if Partial is true
	Partial bool     // more than MaxGroupMatches groups match
}

// RankedGroup describes a group, including its jobs that no node has sorted into the group's lane yet.
type RankedGroup struct {
	jobdata.GroupInfo
	// Unsorted estimates how many further jobs of the group wait in the queue's inbox. It is 0 for a group with
	// too small a share of the inbox for an estimate.
	Unsorted int64
}

// Backlog returns the number of the group's waiting jobs, both sorted and unsorted.
func (g RankedGroup) Backlog() int64 { return g.Waiting + g.Unsorted }

// GroupMatches reports whether the name of a group contains part, ignoring case.
func GroupMatches(name, part string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(part))
}

// LargestGroups returns the groups with the most waiting jobs among those whose name contains part, in the order of
// RankGroups. The argument "most" limits their number, and the result "more" reports that further groups match.
func (c Store) LargestGroups(ctx context.Context, queue, part string, most int) (groups []RankedGroup, more bool, err error) {
	found, err := c.SearchGroups(ctx, queue, part, most)
	if err != nil {
		return nil, false, err
	}
	groups, err = c.RankGroups(ctx, queue, part, found.Names)
	return groups[:min(len(groups), most)], found.Partial || len(groups) > most, err
}

// SearchGroups finds the groups whose name contains part, ignoring case. If more than MaxGroupMatches groups match,
// the result is partial. It then contains the largest groups, as many as the argument "most" asks for, and the
// group whose whole name equals part. With 100,000 groups the search makes 50 to 200 calls of a few milliseconds
// each.
func (c Store) SearchGroups(ctx context.Context, queue, part string, most int) (GroupSearch, error) {
	if part != "" && jobdata.CheckGroup(part) != nil { // no name can contain it
		return GroupSearch{}, nil
	}
	names, err := c.matchingGroups(ctx, queue, part)
	if err != nil || len(names) <= MaxGroupMatches {
		return GroupSearch{Names: names}, store.Wrap("list groups", queue, "", err)
	}
	largest, err := c.largestLanes(ctx, queue, part, most)
	if len(largest) < most { // groups that have only active jobs or settings fill the list
		largest = append(largest, names[:most]...)
	}
	if err == nil && part != "" {
		var own []any
		own, err = c.Redis.HMGet(ctx, c.Keys.Of(queue, "groups"), part, "set "+part).Result()
		if slices.ContainsFunc(own, func(field any) bool { return field != nil }) {
			largest = append(largest, part)
		}
	}
	return GroupSearch{Names: largest, Partial: true}, store.Wrap("list groups", queue, "", err)
}

// matchingGroups returns the sorted names of the groups whose name contains part. It stops as soon as it has found
// more than MaxGroupMatches names.
func (c Store) matchingGroups(ctx context.Context, queue, part string) ([]string, error) {
	names, pattern := map[string]bool{}, patternContaining(part)
	for cursor := uint64(0); ; {
		fields, next, err := rediscluster.Whole(c.Redis).HScan(ctx, c.Keys.Of(queue, "groups"), cursor, pattern, fieldsPerScan).Result()
		if err != nil {
			return nil, err
		}
		for pair := range slices.Chunk(fields, 2) {
			// The field NAME is the record of a group, and the field "set NAME" contains its settings. All other
			// fields have a space in their name, and are skipped.
			if name := strings.TrimPrefix(pair[0], "set "); !strings.Contains(name, " ") && GroupMatches(name, part) {
				names[name] = true
			}
		}
		cursor = next
		if cursor == 0 || len(names) > MaxGroupMatches {
			return slices.Sorted(maps.Keys(names)), nil
		}
	}
}

// patternContaining returns a pattern for HSCAN that matches each text that contains part, ignoring case, such as
// "*[aA]7*" for "a7". Punctuation becomes "?", so that nothing needs an escape. The pattern can therefore match too
// much, and the caller must check each result.
func patternContaining(part string) string {
	var pattern strings.Builder
	for _, c := range strings.ToLower(part) {
		switch {
		case 'a' <= c && c <= 'z':
			pattern.WriteString("[" + string(c) + strings.ToUpper(string(c)) + "]")
		case '0' <= c && c <= '9':
			pattern.WriteRune(c)
		default:
			pattern.WriteByte('?')
		}
	}
	return "*" + pattern.String() + "*"
}

// largestLanes returns the names of the groups with the most sorted jobs, among the groups whose name contains
// part. Each call of the script examines some lanes. Once enough groups are found, floor is the size of the
// smallest of them, so that the script can skip all lanes that are no larger.
func (c Store) largestLanes(ctx context.Context, queue, part string, most int) ([]string, error) {
	var largest []jobdata.GroupInfo
	for lane, floor := int64(0), int64(0); ; {
		r, err := c.Run(ctx, store.LargestLanesScript, queue, lane, floor, strings.ToLower(part))
		if err != nil {
			return nil, err
		}
		for pair := range slices.Chunk(r.List(3), 2) {
			largest = append(largest, jobdata.GroupInfo{Name: pair.Str(0), Waiting: pair.Int(1)})
		}
		slices.SortStableFunc(largest, func(a, b jobdata.GroupInfo) int { return cmp.Compare(b.Waiting, a.Waiting) })
		if len(largest) >= most {
			largest, floor = largest[:most], largest[most-1].Waiting
		}
		lane = r.Int(2)
		if lane == 0 {
			break
		}
	}
	var names []string
	for _, g := range largest {
		names = append(names, g.Name)
	}
	return names, nil
}

// RankGroups reads the named groups and the groups that a quick sample finds, and returns those whose name contains
// part. The sample finds a group that has most of the queue's waiting jobs, even while these jobs are unsorted. The
// group whose whole name is part comes first, followed by the groups with the most waiting jobs.
func (c Store) RankGroups(ctx context.Context, queue, part string, names []string) ([]RankedGroup, error) {
	sampled, err := c.sampleGroups(ctx, queue)
	if err != nil {
		return nil, err
	}
	candidates := slices.Concat(names, slices.Collect(maps.Keys(sampled)))
	candidates = slices.DeleteFunc(candidates, func(name string) bool { return !GroupMatches(name, part) })
	slices.Sort(candidates)
	infos, err := c.Groups(ctx, queue, slices.Compact(candidates)...)
	var all []RankedGroup
	for _, info := range infos {
		all = append(all, RankedGroup{info, sampled[info.Name]})
	}
	slices.SortStableFunc(all, func(a, b RankedGroup) int {
		switch part {
		case a.Name:
			return -1
		case b.Name:
			return 1
		}
		return cmp.Or(cmp.Compare(b.Backlog(), a.Backlog()), cmp.Compare(b.Active, a.Active))
	})
	return all, err
}

// sampleGroups returns the groups that may have a large share of the waiting jobs, each with its estimate for
// RankedGroup.Unsorted. These are the groups that are frequent in a sample of the inbox, and the group of the
// middle job among all sorted jobs.
func (c Store) sampleGroups(ctx context.Context, queue string) (map[string]int64, error) {
	r, err := c.Run(ctx, store.SampleGroupsScript, queue, inboxSample)
	if err != nil {
		return nil, store.Wrap("read groups", queue, "", err)
	}
	unsorted, inbox, read := map[string]int64{}, r.Int(3), r.Int(4)
	if middle := r.Str(2); middle != "" {
		unsorted[middle] = 0
	}
	for pair := range slices.Chunk(r.List(5), 2) {
		// For example, a group needs 10 of the 200 sampled jobs to get an estimate. A group with a single job can
		// be in the sample by chance, and must not be reported with hundreds of jobs.
		isFrequent := pair.Int(1) >= max(read/20, 4)
		if read == inbox || isFrequent {
			unsorted[pair.Str(0)] = pair.Int(1) * inbox / read
		}
	}
	return unsorted, nil
}
