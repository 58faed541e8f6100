package queue

import (
	"github.com/kelpiehq/kelpie/internal/store"

	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// The model and Redis must agree on these parts after every action.
var (
	queueParts  = []string{"waiting", "delayed", "active", "dead", "completed", "cancelled", "bodies", "transfers", "tries", "cancels", "holders", "senders", "held", "gaps", "unique", "ends", "meta"}
	sharedParts = []string{"sessions", "condemned"}
)

var metaFields = []string{"enqueued", "completed", "failed", "retried", "stalled", "dead", "cancelled", "stale", "claimed", "promoted", "revived", "removed", "expired", "refused"}

// state is the model as text.
func (m *model) state() map[string]string {
	out := map[string]string{"waiting": strings.Join(m.sorted(Waiting), " ")}
	for _, p := range []State{Delayed, Dead, Completed, Cancelled} {
		var list []string
		for _, id := range m.sorted(p) {
			score := float64(m.jobs[id].score)
			if p == Delayed {
				score += float64(m.jobs[id].stands()) / 16
			}
			list = append(list, fmt.Sprintf("%s@%.4f", id, score))
		}
		out[string(p)] = strings.Join(list, " ")
	}
	var active, tried, marked []string
	for _, id := range slices.Sorted(maps.Keys(m.jobs)) {
		j := m.jobs[id]
		if j.place == Active {
			active = append(active, id+"="+j.token)
		}
		if j.marked {
			marked = append(marked, id)
		}
		if j.tried {
			tried = append(tried, fmt.Sprintf("%s=%d %d %s %d", id, j.spent, j.stalls, cmp.Or(j.unserved, "0"), j.count))
		}
	}
	out["active"], out["bodies"], out["tries"], out["cancels"] = strings.Join(active, " "), m.contentText(), strings.Join(tried, ", "), strings.Join(marked, " ")
	out["holders"], out["senders"], out["sessions"], out["condemned"] = m.holding(), m.sending(), text2(m.beats), strings.Join(slices.Sorted(maps.Keys(m.doomed)), " ")
	out["held"] = fmt.Sprint(m.paused, " ", m.limit)
	out["gaps"] = m.gapText()
	out["transfers"] = fmt.Sprint(len(m.transfers) > 0, slices.Sorted(maps.Keys(m.transfers)))
	out["unique"] = m.keysText()
	out["ends"] = strings.Join(slices.Sorted(slices.Values(m.ends)), " ")
	out["meta"] = fmt.Sprint("sequence ", m.sequence, " lined ", m.line.lined, " head ", m.head, " fence ", m.fence, " epoch ", m.epoch)
	for _, f := range metaFields {
		out["meta"] += fmt.Sprint(" ", f, " ", m.count[f])
	}
	return out
}

func (m *model) holding() string {
	var list []string
	for _, s := range slices.Sorted(maps.Keys(m.holders)) {
		switch turn := m.holders[s]; {
		case turn < 0:
			list = append(list, fmt.Sprint(s, "=gone ", m.gone[s]))
		case m.missed[s] > 0:
			list = append(list, fmt.Sprint(s, "=", turn, " ", m.missed[s]))
		case turn > 0:
			list = append(list, fmt.Sprint(s, "=", turn))
		}
	}
	return strings.Join(list, " ")
}

func (m *model) sending() string {
	var list []string
	for _, s := range slices.Sorted(maps.Keys(m.senders)) {
		list = append(list, fmt.Sprintf("%s=%d %d %s", s, m.senders[s].turn, m.senders[s].ms, m.senders[s].outcomes))
	}
	return strings.Join(list, ", ")
}

func text2(m map[string]int64) string {
	var list []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		list = append(list, fmt.Sprint(k, "=", m[k]))
	}
	return strings.Join(list, " ")
}

// readState is Redis as the same text, read in one round trip.
func readState(ctx context.Context, s *space, queue string) (map[string]string, error) {
	key := func(what string) string { return s.c.store.Keys.Of(queue, what) }
	pipe := s.rdb.Pipeline()
	sets := map[string]*redis.ZSliceCmd{}
	for _, p := range store.SortedSets[1:] {
		sets[p] = pipe.ZRangeWithScores(ctx, key(p), 0, -1)
	}
	for _, p := range []string{"sessions", "condemned"} {
		sets[p] = pipe.ZRangeWithScores(ctx, s.c.store.Keys.Shared(p), 0, -1)
	}
	hashes := map[string]*redis.MapStringStringCmd{}
	for _, h := range []string{"jobs", "tries", "active", "holders", "senders", "unique", "meta", "transfers"} {
		hashes[h] = pipe.HGetAll(ctx, key(h))
	}
	marks, gaps := pipe.SMembers(ctx, key("cancels")), pipe.SMembers(ctx, key("gaps"))
	wake, poke := pipe.LLen(ctx, key("wake")), pipe.LLen(ctx, key("poke"))
	ends := pipe.XRange(ctx, key("ends"), "-", "+")
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, err
	}
	out := map[string]string{"tokens": fmt.Sprint(wake.Val(), " ", poke.Val())}
	out["gaps"] = strings.Join(slices.Sorted(slices.Values(gaps.Val())), " ")
	for p, z := range sets {
		out[p] = setText(p, z.Val())
	}
	waits, err := membersOf(ctx, s.rdb, key, "waiting")
	if err != nil {
		return nil, err
	}
	out["waiting"] = strings.Join(waits, " ")
	out["active"] = hashText(hashes["active"].Val(), " ", func(v string) string { return v })
	out["holders"] = hashText(hashes["holders"].Val(), " ", func(v string) string { return v })
	out["senders"] = hashText(hashes["senders"].Val(), ", ", func(v string) string { return v })
	out["tries"] = hashText(hashes["tries"].Val(), ", ", func(v string) string { line, _, _ := strings.Cut(v, "\n"); return line })
	out["bodies"] = hashText(hashes["jobs"].Val(), " ", contentOf)
	out["cancels"] = strings.Join(slices.Sorted(slices.Values(marks.Val())), " ")
	out["unique"] = strings.Join(slices.Sorted(maps.Values(hashes["unique"].Val())), " ")
	out["ends"] = endsText(ends.Val())
	meta := hashes["meta"].Val()
	for _, f := range append([]string{"sequence", "lined", "head", "fence", "epoch"}, metaFields...) {
		out["meta"] += " " + f + " " + cmp.Or(meta[f], "0")
	}
	out["meta"] = strings.TrimSpace(out["meta"])
	out["held"] = fmt.Sprint(meta["paused"] != "", " ", cmp.Or(meta["limit"], "0"))
	leaving := map[string]bool{}
	for field := range hashes["transfers"].Val() {
		leaving[strings.Fields(field)[0]] = true
	}
	out["transfers"] = fmt.Sprint(meta["transfers"] != "", slices.Sorted(maps.Keys(leaving)))
	return out, nil
}

func setText(place string, list []redis.Z) string {
	var out []string
	for _, z := range list {
		id := z.Member.(string)
		switch place {
		case "condemned":
			out = append(out, id)
		case "sessions":
			out = append(out, fmt.Sprintf("%s=%.0f", id, z.Score))
		default:
			out = append(out, fmt.Sprintf("%s@%.4f", id, z.Score))
		}
	}
	if place == "sessions" || place == "condemned" {
		slices.Sort(out)
	}
	return strings.Join(out, " ")
}

func hashText(h map[string]string, between string, f func(string) string) string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(h)) {
		out = append(out, k+"="+f(h[k]))
	}
	return strings.Join(out, between)
}
