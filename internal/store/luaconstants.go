package store

import (
	"slices"
	"strings"
)

// inlineConstants replaces the constants of a script by their values. A constant is a local
// variable outside of any block whose name is in capitals and has an underscore:
//
//	local VERB_DEAD, MAX_SLICE = 'D', 64
//
// So it costs no time, and none of the 200 local variables that Lua allows.
func inlineConstants(source string) string {
	code, constants := cutConstants(source)
	return constants.Replace(code)
}

// cutConstants returns Lua without the lines that declare constants, and what replaces their names.
func cutConstants(source string) (string, *strings.Replacer) {
	var code strings.Builder
	var constants [][2]string
	for line := range strings.Lines(source) {
		rest, isLocal := strings.CutPrefix(line, "local ")
		names, values, _ := strings.Cut(rest, " = ")
		if !isLocal || names != strings.ToUpper(names) || !strings.Contains(names, "_") {
			code.WriteString(line)
			continue
		}
		values, _, _ = strings.Cut(strings.TrimSpace(values), " -- ")
		list := strings.Split(values, ", ")
		for i, name := range strings.Split(names, ", ") {
			constants = append(constants, [2]string{name, list[i]})
		}
	}
	slices.SortFunc(constants, func(a, b [2]string) int { return len(b[0]) - len(a[0]) }) // a name may begin with another one
	var pairs []string
	for _, c := range constants {
		pairs = append(pairs, c[:]...)
	}
	return code.String(), strings.NewReplacer(pairs...)
}
