package store

import (
	"regexp"
	"slices"
	"strings"
	"testing"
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
	t.Parallel()
	for _, s := range AllScripts() {
		own, code := declared(Source(s.Name)), comment.ReplaceAllString(s.Text, "")
		for _, name := range declared(Source("prelude")) {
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
