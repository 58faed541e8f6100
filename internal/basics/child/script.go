package child

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// A node can run a program for each job. If that program is a script with a wrong first line, every job fails with
// an error that does not point to the cause. The checks here read the first line, and say what to correct.

var errLineEndings = errors.New("the script has Windows line endings; convert it with dos2unix")

// CheckScript returns the reason why an executable file cannot start, if its first line shows one. The
// errors of the system mislead here: a script whose interpreter is missing gets "no such file or directory".
// dir and env are the working directory and the environment that the program gets.
//
// The result is nil for a binary, and for a file that cannot be read.
func CheckScript(path, dir string, env []string) error {
	head, ok := readHead(path)
	if !ok {
		return nil
	}
	if rest, isScript := bytes.CutPrefix(head, []byte("#!")); isScript {
		line, _, _ := strings.Cut(string(rest), "\n")
		return checkFirstLine(line, dir, env)
	}
	text := plaintext.Decode(head)
	switch {
	case bytes.IndexByte(text, 0) >= 0: // the header of a binary has zero bytes
		return nil
	case len(text) == 0:
		return errors.New("the file is empty")
	case bytes.HasPrefix(text, []byte("#!")):
		return errors.New("the script has a byte order mark before its #!; save it as UTF-8 without that mark")
	}
	return errors.New("the script does not begin with #!; add a first line such as #!/bin/sh")
}

// readHead returns the beginning of a regular file.
func readHead(path string) (head []byte, ok bool) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // opening a named pipe would block
		return nil, false
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, false
	}
	defer f.Close()
	head, err = io.ReadAll(io.LimitReader(f, 1<<10))
	return head, err == nil
}

// checkFirstLine checks the text after #!.
func checkFirstLine(line, dir string, env []string) error {
	words := strings.Fields(line)
	if strings.Contains(line, "\r") && !ignoresCarriageReturn(line) {
		return errLineEndings
	}
	if len(words) == 0 {
		return errors.New("the first line of the script names no interpreter")
	}
	switch err := checkExecutable(words[0], dir); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the interpreter %q in the first line of the script is missing", words[0])
	case err != nil:
		return fmt.Errorf("the interpreter %q in the first line of the script is not executable", words[0])
	}
	if name := startedByEnv(words); name != "" && isMissingFromPath(name, dir, env) {
		return fmt.Errorf("the interpreter %q in the first line of the script is missing from PATH", name)
	}
	return nil
}

// ignoresCarriageReturn reports a first line that works with a Windows line ending. The system takes the
// carriage return for a part of the last word, but "env -S", Perl and Ruby drop it from their options.
func ignoresCarriageReturn(line string) bool {
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
	if len(words) < 2 {
		return false
	}
	name := filepath.Base(words[0])
	envSplits := name == "env" && strings.HasPrefix(words[1], "-S")
	return envSplits || strings.HasPrefix(name, "perl") || strings.HasPrefix(name, "ruby")
}

// startedByEnv returns NAME of "#!/usr/bin/env NAME" and "#!/usr/bin/env -S NAME ...". It returns "" for
// all other forms, because further options and variables can change where env searches.
func startedByEnv(words []string) string {
	if filepath.Base(words[0]) != "env" {
		return ""
	}
	args := words[1:]
	if len(args) > 0 && args[0] == "-S" {
		args = args[1:]
	}
	if len(args) == 0 || strings.HasPrefix(args[0], "-") || strings.ContainsAny(args[0], `=/$"'\`) {
		return ""
	}
	return args[0]
}

// isMissingFromPath is false if env has no PATH, because the folders then depend on the system.
func isMissingFromPath(name, dir string, env []string) bool {
	for _, variable := range slices.Backward(env) { // a later variable wins
		if folders, isPath := strings.CutPrefix(variable, "PATH="); isPath {
			hasProgram := func(folder string) bool { return checkExecutable(filepath.Join(folder, name), dir) == nil }
			return !slices.ContainsFunc(strings.Split(folders, ":"), hasProgram)
		}
	}
	return false
}

// checkExecutable returns an error unless path names an executable file. A relative path counts from dir. PATH is
// never searched.
func checkExecutable(path, dir string) error {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	path, err := filepath.Abs(path)
	if err == nil {
		_, err = exec.LookPath(path)
	}
	return err
}
