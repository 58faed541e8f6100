package queue

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// silentTB lets a check fail without failing the test.
type silentTB struct {
	rapid.TB
	failed bool
	text   strings.Builder
}

func (f *silentTB) Errorf(format string, args ...any) {
	f.failed = true
	fmt.Fprintf(&f.text, format+"\n", args...)
}
func (f *silentTB) Fatalf(format string, args ...any) { f.Errorf(format, args...); f.FailNow() }
func (f *silentTB) Logf(format string, args ...any)   { fmt.Fprintf(&f.text, format+"\n", args...) }
func (f *silentTB) Fail()                             { f.failed = true }
func (f *silentTB) FailNow()                          { f.failed = true; panic(f) }
func (f *silentTB) Failed() bool                      { return f.failed }

// TestAMissingProtectionIsFound cuts one protection out of the exchange script at a time
// and shows that the state machine then fails.
func TestAMissingProtectionIsFound(t *testing.T) {
	t.Parallel()
	cut := func(from, to string) func(string) string {
		return func(text string) string { return strings.Replace(text, from, to, 1) }
	}
	for name, f := range map[string]func(string) string{
		"the fence check":             cut("if held[j] ~= token or seen[id] then", "if not held[j] or seen[id] then"),
		"the holder check, gone":      cut("string.sub(holder, 1, 4) == 'gone'", "false"),
		"the holder check, its turns": cut("turn <= tonumber(last)", "false"),
		"the seen table":              cut("~= token or seen[id] then", "~= token then"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if strings.HasSuffix(name, "gone") {
				f = func(text string) string {
					text = cut("string.sub(holder, 1, 4) == 'gone'", "false")(text)
					return cut("holder or '0'", "string.match(holder or '', '^%d') and holder or '0'")(text)
				}
			}
			checkFails(t, map[string]func(string) string{"exchange": f})
		})
	}
}

// TestAMissingLineOfAnOperatorsScriptIsFound does the same to what an operator
// asks for.
func TestAMissingLineOfAnOperatorsScriptIsFound(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, from, to string }{
		"the state that was asked for":     {"cancel", "from ~= '' and not string.find(from, state, 1, true)", "false"},
		"the twin in a batch":              {"cancel", "if seen[id] then return 'E' end\n", ""},
		"force":                            {"remove", "state == 'active' and not force", "false"},
		"the mark that goes with an entry": {"remove", "deactivate(stopped, stopped)", "deactivate(stopped, {})"},
		"the id that is remembered":        {"remove", "= remembered(body, ended)", "= remembered(body, ended), nil"},
		"who wakes after a resume":         {"pause", "\nring(paused, limit, running)", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkFails(t, map[string]func(string) string{c.script: func(text string) string { return strings.Replace(text, c.from, c.to, 1) }})
		})
	}
}

// TestAMissingLineOfAnEditIsFound does the same to the scripts that edit and move jobs.
func TestAMissingLineOfAnEditIsFound(t *testing.T) {
	t.Parallel()
	for name, bug := range map[string]scriptEdit{
		"the new place of a new priority": {"edit", "state == 'waiting' and (is_reranked or", "state == 'waiting' and (false or"},
		"the unique key":                  {"edit", "append(new_keys, hash, id .. ' ' .. int(ms + memory))", ""},
		"the receipts":                    {"arrive", "ipairs({'O', 'I'})", "ipairs({})"},
		"the age of a read":               {"arrive", "ms - ARGV[4] > 300000", "false"},
		"the token of the transfer":       {"depart", "its_token == token", "its_token"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkFails(t, editScripts(t, []scriptEdit{bug}))
		})
	}
}

// TestAMissingLineOfTheLogIsFound cuts one kind of move out of the log at a time
// and shows that the replay then fails.
func TestAMissingLineOfTheLogIsFound(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"enqueue store", "exchange promote", "exchange claim", "exchange bye", "reclaim gone", "trim forget",
		"reschedule reschedule", "condemn condemn", "cancel cancel", "remove remove", "edit leave", "depart depart"} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			script, move, _ := strings.Cut(line, " ")
			noted := regexp.MustCompile(`if entry (.*\s*)note\(entry, '` + move + `'`)
			checkFails(t, map[string]func(string) string{script: func(text string) string {
				return noted.ReplaceAllString(text, "if false and entry ${1}note(entry, '"+move+"'")
			}})
		})
	}
}

// TestAMissingRuleOfGroupsIsFound plants one bug at a time, and shows that the model of groups
// then finds a broken rule.
func TestAMissingRuleOfGroupsIsFound(t *testing.T) {
	t.Parallel()
	const x = "exchange"
	for name, bug := range map[string][]scriptEdit{
		"slot not taken":                                {{x, "take_slots(claimed_ids, new_slots)", ""}},
		"jobs of the plain queue get no slots":          {{x, "then adopt_active_jobs() end", "then end"}},
		"slot of a killed node kept":                    {{x, "free_slots(lost)", ""}},
		"token of a group not spent":                    {{x, "spend_token(g)", ""}},
		"token of the queue not spent":                  {{x, "spend_token(queue_bucket)", ""}},
		"record with an empty bucket deleted":           {{x, " or g.full > 0", ""}},
		"retry overtaken":                               {{x, "if waits_for_head or", "if"}},
		"dead head skipped":                             {{x, "g.order == 's'", "false"}},
		"head goes to the back":                         {{x, "id == g.head", "false"}},
		"other kind overtakes":                          {{x, "range.is_lane and range.at % 2 == 1", "false"}},
		"hold ignored":                                  {{x, "if g.hold > us", "if false"}},
		"active jobs ignored for the turn":              {{x, "load < 1023 and load or 1023", "0"}},
		"wake token for throttled jobs":                 {{x, "if got.throttled", "if false"}},
		"short path in a grouped queue":                 {{x, "or grouped or", "or"}},
		"token not returned":                            {{x, "return_tokens(g, -hold_ms)", ""}},
		"whole token returned late":                     {{x, "math.max(queue.fence - fence, 0)", "0"}},
		"no lane for jobs without a group in the inbox": {{x, "none_free and name == '-'", "false"}},
		"first job without a lane stops the inbox":      {{x, "elseif stuck and not searching then", "elseif false then"}},
		"used rate lost to free a lane for the inbox":   {{x, "if g.lane then give_up_lane(g) end", "if g.lane then return end"}},
		"left jobs overtaken beside another sorter":     {{x, "if member == 1 then", "if false then"}},
		"an edit lets an ordered job overtake":          {{"edit", "moves or is_in_line and", "moves or false and"}},
		"throttled jobs count as oldest":                {{"oldest", ">= lanes_start", "< 0"}},
		"purge skips lanes":                             {{"remove", "from ~= '' and not", "from ~= '' and place == waiting and score >= 10 * 2^49 or from ~= '' and not"}},
		"a stale result holds":                          {{x, "verdicts[j] = 'S'", "verdicts[j] = 'S' if hold_ms then queue.holds[id] = hold_ms end"}, {x, "free_slots(lost)", "free_slots(lost, queue.holds)"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkFit(t, editScripts(t, bug))
			mode := modeExact
			if strings.HasSuffix(name, "inbox") {
				mode = modeTight
			} else if strings.HasSuffix(name, "another sorter") {
				mode = modeBeside
			}
			for seed := range 100 {
				rdb := sharedRedis(t)
				broken := runGroupModel(t, rdb, mode, seed, bug...)
				if _ = rdb.Close(); broken != "" {
					t.Log(broken)
					return
				}
			}
			t.Error("the model finds nothing wrong")
		})
	}
}

// checkFit checks that a planted bug still changes its scripts. With -short the test ends there.
func checkFit(t *testing.T, edit map[string]func(string) string) {
	t.Helper()
	for _, s := range store.AllScripts() {
		if f := edit[s.Name]; f != nil && f(s.Text()) == s.Text() {
			t.Fatalf("the bug changes nothing in %s.lua: fit it to the code", s.Name)
		}
	}
	testkit.Slow(t)
}

// checkFails runs the state machine with changed scripts, which must fail.
func checkFails(t *testing.T, edit map[string]func(string) string) {
	t.Helper()
	checkFit(t, edit)
	s := newSpace(t, sharedRedis(t), "redis-server", edit)
	// One try is mostly enough, but with -short a rare move takes 20 on average.
	if f := tryUntilFailure(t, 400, func(rt *rapid.T) { newMachine(s).run(rt) }); !f.failed {
		t.Errorf("the state machine finds nothing wrong:\n%s", f.text.String())
	}
}

// tryUntilFailure checks a property again and again, without failing the test.
func tryUntilFailure(t *testing.T, tries int, property func(*rapid.T)) *silentTB {
	f := &silentTB{TB: t}
	for try := 0; try < tries && !f.failed; try++ {
		check(f, func(rt *rapid.T) {
			for range try { // so that the tries differ, also with a fixed RAPID_SEED
				rapid.Uint64().Draw(rt, "unused")
			}
			property(rt)
		})
	}
	return f
}

// check is rapid.Check for a test that must not end with it.
func check(f *silentTB, property func(*rapid.T)) {
	defer func() {
		if r := recover(); r != nil && r != any(f) {
			panic(r)
		}
	}()
	rapid.Check(f, property)
}
