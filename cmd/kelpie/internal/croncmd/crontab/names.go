package crontab

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// defaultName returns FILE.PROGRAM-HASH. It stays the same when the times, the variables or the
// neighbours of the line change, so the line keeps its runs and its pause. It is part of the data format.
func (r *reader) defaultName(l Line, times []string) string {
	prefix := cmp.Or(nameOf(filepath.Base(r.path), 40), "crontab") + "." + programOf(l.Command)
	withHash := func(text string) string {
		hash := sha256.Sum256([]byte(text))
		return fmt.Sprintf("%s-%x", prefix, hash[:2])
	}
	text := l.User + " " + l.Text
	name := withHash(text)
	if r.names[name] > 0 {
		text += " " + strings.Join(times, " ")
		name = withHash(text)
	}
	r.names[name]++
	if n := r.names[name]; n > 1 { // the same line again, as with other variables
		return fmt.Sprint(name, "-", n)
	}
	return name
}

// programOf guesses the word that says most about a command: the last path before its output is sent elsewhere.
func programOf(command string) string {
	command, _, _ = strings.Cut(command, ">")
	command, _, _ = strings.Cut(command, " | ")
	words := strings.Fields(command)
	program, _ := cutWord(command)
	for _, word := range slices.Backward(words) {
		if strings.Contains(word, "/") && !strings.ContainsAny(word, ":=") && word[0] != '-' {
			program = word
			break
		}
	}
	return cmp.Or(nameOf(program[strings.LastIndex(program, "/")+1:], 24), "job")
}

var notInNames = regexp.MustCompile(`\W+`)

func nameOf(text string, length int) string {
	name := strings.Trim(notInNames.ReplaceAllString(text, "-"), "-")
	return name[:min(len(name), length)]
}
