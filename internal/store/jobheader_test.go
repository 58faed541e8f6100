package store

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	luaString = regexp.MustCompile(`'[^'\n]*'`)
	// headerPart is an option, the fixed fields, or any pattern for a body or its options.
	headerPart  = regexp.MustCompile(`^'(\^|\\n\S*|\^\[\^\\n\]\*)? (\[[a-z]+\]|eh|q[sk]|[b-gik-vxz])[^a-z ]|^'\^\(?%d\+ \(?%S\+\)? \)?\(?%d`)
	bodyPattern = regexp.MustCompile(`(match|gsub)\((options\(\w+\)|body|header)( or '')?, '[^\\]`)
)

// spellsHeader reports whether a line of Lua has a part of the job header as a literal.
func spellsHeader(line string) bool {
	code := comment.ReplaceAllString(line, "")
	for _, text := range luaString.FindAllString(code, -1) {
		if headerPart.MatchString(text) {
			return true
		}
	}
	return bodyPattern.MatchString(code)
}

func TestOnlyOneLuaFileSpellsTheJobHeader(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		`find(own, ' eh')`, `x .. ' l0'`, `match(own, ' r(%d+)')`, `gsub(own, ' [rl]%d+', '')`, `match(text, '\n.* g(%S+)')`,
		`match(old, '^%d+ %S+ (%d+)')`, `match(body, '^%d+ (%S+)')`, `match(tail, '^ c')`, `x .. ' z\n'`,
	} {
		if !spellsHeader(line) {
			t.Errorf("this test misses %s", line)
		}
	}
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".lua" || filepath.Base(path) == "header.lua" {
			return err
		}
		text, err := os.ReadFile(path)
		for i, line := range strings.Split(string(text), "\n") {
			if spellsHeader(line) {
				t.Errorf("%s:%d: use a constant or a function of header.lua: %s", path, i+1, line)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// letters returns the sorted letters that the first group of a pattern finds in a text.
func letters(pattern, text string) string {
	var found []string
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	slices.Sort(found)
	return strings.Join(found, "")
}

func TestGoAndLuaKnowTheSameOptions(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("../jobdata/header.go")
	if err != nil {
		t.Fatal(err)
	}
	inGo := letters(`\topt\w+ += '(\w)'`, string(source))
	// Each option begins a line of the list, except for the key of a unique job, which shares the line of its policy.
	inLua := letters(`(?:\n--   |, and )([A-Za-z])(?:<|, |  |[a-z], )`, read("header"))
	if inGo == "" || inGo != inLua {
		t.Errorf("header.go has the letters %s, and the list in header.lua has %s", inGo, inLua)
	}
}
