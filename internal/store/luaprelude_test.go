package store

import (
	"fmt"
	"regexp"
	"slices"
	"sort"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAScriptGetsDefinitionsWhereItFirstUsesThem(t *testing.T) {
	t.Parallel()
	text := WithPrelude("local a = int(1) -- ring\n\nlocal function b()\n  call('lined')\n\n  return chosen(int(2))\nend\n")
	got := declared(strings.TrimPrefix(text, preludeStart))
	if want := []string{"int", "a", "options", "chosen", "b"}; !slices.Equal(got, want) {
		t.Errorf("declares %v, want %v", got, want)
	}
}

// A definition can stand behind the variables of a script, so these must not hide what it uses.
func TestScriptsDefineEachNameOfThePreludeOnceAndBeforeItsUse(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for _, s := range AllScripts() {
		if s == PushScript { // it has no prelude
			continue
		}
		own, code := declared(Source(s.Name)), comment.ReplaceAllString(s.Text(), "")
		for _, name := range declared(Source("prelude") + Source("header") + Source("transitions") + Source("lanes")) {
			if slices.Contains(own, name) {
				t.Errorf("%s declares %s, which is a name of the prelude", s.Name, name)
			}
			first := regexp.MustCompile(`(?m)^(.*[^\w.'\n])?` + name + `([^\w'].*)?$`).FindString(code)
			if first != "" && !slices.Contains(declared(first), name) {
				t.Errorf("%s uses %s before its definition: %s", s.Name, name, first)
			}
		}
	}
}

// globals returns the global variables that a compiled function and those in it use.
func globals(f *lua.FunctionProto) (names []string) {
	for _, instruction := range f.Code {
		if op := int(instruction >> 26); op == lua.OP_GETGLOBAL || op == lua.OP_SETGLOBAL {
			names = append(names, f.Constants[instruction&0x3ffff].String())
		}
	}
	for _, inner := range f.FunctionPrototypes {
		names = append(names, globals(inner)...)
	}
	return names
}

// undefined returns the names that a script uses and that neither it nor Redis defines.
func undefined(t *testing.T, text string) []string {
	t.Helper()
	chunk, err := parse.Parse(strings.NewReader(text), "script")
	if err != nil {
		t.Fatal(err)
	}
	compiled, err := lua.Compile(chunk, "script")
	if err != nil {
		t.Fatal(err)
	}
	builtIn := strings.Fields("redis KEYS ARGV string table math unpack tonumber type ipairs pairs next setmetatable")
	return slices.DeleteFunc(globals(compiled), func(name string) bool { return slices.Contains(builtIn, name) })
}

// Redis notices a missing key only when it runs that line, which may be between two writes.
func TestAScriptHasEachKeyOfItsSharedFunctions(t *testing.T) {
	t.Parallel()
	for _, s := range AllScripts() {
		if names := undefined(t, s.Text()); len(names) > 0 {
			t.Errorf("%s uses %v: add such a key to its header, or rename the variable that has the name of a shared function", s.Name, names)
		}
	}
	without := strings.Replace(Source("cancel"), "16 ends STREAM", "", 1)
	if !slices.Contains(undefined(t, WithPrelude(without)), "ends") {
		t.Error("a missing key is not found")
	}
}

func TestConstantsAreReplacedByTheirValues(t *testing.T) {
	t.Parallel()
	got := inlineConstants("local MAX_N, MAX_N_TEXT = 3, 'three' -- two of them\nlocal n = MAX_N\nreturn {n, MAX_N_TEXT, 'MAX'}\n")
	if want := "local n = 3\nreturn {n, 'three', 'MAX'}\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Lua allows 200 local variables in a function, and 60 variables of outer functions. If this test
// fails, move helpers into the function that uses them, or variables into a table.
func TestTheExchangeHasRoomForMoreVariables(t *testing.T) {
	t.Parallel()
	const inner = "return (function()\n"
	rdb := redistest.Client(t)
	// in returns the script with code before and at the start of its nth own function.
	in := func(n int, before, start string) string {
		parts := strings.Split(ExchangeScript.Text(), inner)
		parts[n-1], parts[n] = parts[n-1]+before+"\n", start+"\n"+parts[n]
		return strings.Join(parts, inner)
	}
	for name, tt := range map[string]struct {
		room int
		add  func(variables string) string
	}{
		"local variables":                         {30, func(v string) string { return in(1, "", "local "+v) }},
		"outer variables":                         {5, func(v string) string { return in(1, "local "+v, "call("+v+")") }},
		"local variables of the steps for groups": {30, func(v string) string { return in(2, "", "local "+v) }},
		"outer variables of the steps for groups": {10, func(v string) string { return in(2, "local "+v, "call("+v+")") }},
	} {
		free := sort.Search(200, func(n int) bool { // the last number that Redis compiles
			variables := "v"
			for i := range n {
				variables += fmt.Sprint(", v", i)
			}
			return rdb.ScriptLoad(t.Context(), tt.add(variables)).Err() != nil
		})
		t.Logf("%d free %s", free, name)
		if free < tt.room || free == 200 {
			t.Errorf("Redis accepts %d more %s, want at least %d and fewer than 200", free, name, tt.room)
		}
	}
}

func TestABlockCanHaveDefinitionsOfItsOwn(t *testing.T) {
	t.Parallel()
	text := WithPrelude("if KEYS[1] then\n  -- Define here: chosen\n  return chosen(ARGV[1])\nend\n")
	outside, inside, _ := strings.Cut(strings.TrimPrefix(text, preludeStart), "if KEYS[1] then")
	if !slices.Equal(declared(outside), []string{"options"}) || !slices.Equal(declared(inside), []string{"chosen"}) {
		t.Errorf("declares %v before the block and %v in it", declared(outside), declared(inside))
	}
}
