package flows

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// bug is planted in the text of scripts, or in the replies to other commands. So it needs no compile.
type bug struct {
	name   string
	effect string // a part of what the model must say
	seed   uint64 // that finds it
	edits  []edit
	read   func(who string, cmds []redis.Cmder)
}

type edit struct{ script, from, to string }

const (
	comparison = "(revision or '') == read_revision"
	eachWrite  = "    if verb == 'A' or verb == 'C' or verb == 'K'"
)

var bugs = []bug{
	{name: "only the announced ends are read", effect: "hangs", seed: 1, read: blindScan},
	{name: "a removed job counts as completed", effect: "wrong result", seed: 51, edits: []edit{
		{"flowlook", "then return 'R' end", "then return 'C', '', '' end"}}},
	{name: "jobs are kept 10 minutes", effect: "twice", seed: 7, edits: []edit{
		{"enqueue", "    text = ARGV[i + 1]\n", "    text = string.gsub(ARGV[i + 1], ' r%d+', ' r600000')\n"}}},
	{name: "jobs are deleted once recorded", effect: "twice", seed: 21, edits: []edit{{"flowsave", eachWrite, `
  for _, queue in ipairs(verb == 'C' and {'a', 'b'} or {}) do
    local name = floor(number / 2^20) .. ':' .. (member == number and number % 2^20 or member)
    if call('ZREM', 'kelpie:{' .. queue .. '}:completed', 'flow:' .. uid .. ':' .. name) == 1 then
      call('HDEL', 'kelpie:{' .. queue .. '}:jobs', 'flow:' .. uid .. ':' .. name)
    end
  end
` + eachWrite}}},
	{name: "the revision is not compared", effect: "wrong counts", seed: 75, edits: []edit{
		{"flowsave", comparison, "(not revision) == (read_revision == '') and (old_state ~= 'removed' or revision == read_revision)"}}},
	{name: "the revision is a counter", effect: "wrong counts", seed: 693, edits: []edit{
		{"flowsave", "'revision', ARGV[1]", "'revision', (tonumber(current[uid][1]) or 0) + 1"},
		{"flowmark", "'revision', token, act, token, 'mark'", "'revision', (tonumber(call('HGET', record, 'revision')) or 0) + 1, act, token, 'mark'"}}},
	{name: "an enqueue needs no save", effect: "twice", seed: 255, edits: []edit{
		{"flowsave", "return {'OK', int(ms), table.concat(outcomes)}", "return {'OK', int(ms), ARGV[8] == '' and 'S' or outcomes[1]}"}}},
	{name: "added jobs get their index as id", effect: "the attempt that added it", seed: 985, edits: []edit{
		{"flowsave", eachWrite, "  if verb == 'A' then member, value = 'n' .. number, 'on' .. number .. match(value, '\\n.*') end\n" + eachWrite}}},
	{name: "the added jobs of a stale attempt are accepted", effect: "the attempt that added it", seed: 1157, edits: []edit{{"exchange", "local us = ", `
for i = 8, #ARGV - 2, 3 do
  local enqueued, size, from = match(ARGV[i + 2], '^%+%d+ %a*a (%d+) [^\t]*\t(%d+) ()')
  if enqueued then call('HSET', KEYS[#KEYS], ARGV[i], enqueued .. ' ' .. string.sub(ARGV[i + 2], from, from + size - 1)) end
end
local us = `}}},
	{name: "a completion by an older node is accepted", effect: "starts early", seed: 5, edits: []edit{
		{"flowlook", "or own(adds, id, body)", "or own(adds, id, body) or ''"}}},
	{name: "inputs are read without the check", effect: "is open", seed: 365, read: allStarted},
	{name: "outdated steps are forgotten", effect: "is not outdated", seed: 241, edits: []edit{
		{"flowsave", "'status', status)", `'status', (string.gsub(status, '"outdated":true', '"outdated":false')))`}}},
	{name: "a cancel reserves no id", effect: "after the cancel", seed: 162, edits: []edit{
		{"flowlook", "in ipairs(missing) do", "in ipairs({}) do"}}},
	{name: "calls have no age", effect: "after the cancel", seed: 154, edits: []edit{
		{"enqueue", "ms - age_ms > 300000", "false"}}},
	{name: "a failed job of this round is deleted", effect: "again", seed: 59, edits: []edit{
		{"flowlook", "or 0) < round or", "or 0) <= round or"}}},
}

// blindScan hides the open jobs from the scan.
func blindScan(_ string, cmds []redis.Cmder) {
	for _, cmd := range cmds {
		if page, ok := cmd.(*redis.ZSliceCmd); ok && strings.HasSuffix(cmd.Args()[1].(string), ":open") {
			page.SetVal(nil)
		}
	}
}

// allStarted tells a handler that each step has started, and always at the same time.
func allStarted(who string, cmds []redis.Cmder) {
	if fields, ok := cmds[0].(*redis.SliceCmd); ok && who == "reader" {
		if status, ok := fields.Val()[3].(string); ok {
			status = strings.ReplaceAll(status, `"t":`, `"was":`)
			fields.Val()[3] = strings.ReplaceAll(strings.ReplaceAll(status, "{", `{"t":1,`), ",}", "}")
		}
	}
}

// A change of the calls that a pass makes changes what a seed does. The test then searches further seeds of its theme.
func TestTheModelFindsAMissingProtection(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	for i, planted := range slices.Concat(bugs, groupBugs, undoBugs) {
		t.Run(planted.name, func(t *testing.T) {
			b.withUndo = i >= len(bugs)+len(groupBugs)
			b.withGroups = i >= len(bugs) && !b.withUndo
			b.plant(t, planted)
			testkit.Slow(t) // the bug fits the code
			seed, wrong := planted.seed-themes, ""
			for !strings.Contains(wrong, planted.effect) {
				if seed += themes; seed > planted.seed+themes*cmp.Or(*manySeeds, 1000) {
					t.Fatalf("no seed gives %q", planted.effect)
				}
				wrong = b.run(t, seed, map[string]int{})
			}
			t.Logf("seed %d (stored: %d): %s", seed, planted.seed, wrong)
			b.plant(t, bug{})
			if wrong := b.run(t, seed, map[string]int{}); wrong != "" {
				t.Errorf("seed %d fails without the bug too: %s", seed, wrong)
			}
		})
	}
}
