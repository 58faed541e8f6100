package store

import (
	"slices"
	"strings"
)

// Scripts are easier to read if their letters and numbers have names. But Lua has no constants: each name would be
// a local variable, which costs time in every call, and a function may have only 200 of them. So the names are
// replaced by their values before a script is sent to Redis.

// inlineConstants replaces the constants of a script by their values. A constant is a local variable outside of any
// block, whose name is in capitals and contains an underscore:
//
//	local VERB_DEAD, MAX_SLICE = 'D', 64
func inlineConstants(source string) string {
	code, constants := cutConstants(source)
	return constants.Replace(code)
}

// cutConstants returns the source without the lines that declare constants, and a replacer that turns the names of
// these constants into their values.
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
	// longest first, because one name may be the start of another
	slices.SortFunc(constants, func(a, b [2]string) int { return len(b[0]) - len(a[0]) })
	var pairs []string
	for _, c := range constants {
		pairs = append(pairs, c[:]...)
	}
	return code.String(), strings.NewReplacer(pairs...)
}
