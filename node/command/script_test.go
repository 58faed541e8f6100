package command

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func writeProgram(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "program")
	// A child that is forked meanwhile would hold the file open: "text file busy".
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

// Each script really runs, so that the system confirms what CheckScript says about it.
func TestTheErrorSaysWhyAScriptCannotStart(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ text, want string }{
		"Windows line endings":         {"#!/bin/sh\r\nexit 0\r\n", "has Windows line endings"},
		"Windows line endings, env":    {"#!/usr/bin/env sh\r\nexit 0\r\n", "has Windows line endings"},
		"Windows line endings, option": {"#!/bin/sh -e\r\nexit 0\r\n", "has Windows line endings"},
		"a missing interpreter":        {"#!/no/such/python\n", `"/no/such/python" in the first line of the script is missing`},
		"a missing interpreter, env":   {"#!/usr/bin/env no-such-python\n", `"no-such-python" in the first line of the script is missing from PATH`},
		"an interpreter without path":  {"#!sh\n", `"sh" in the first line of the script is missing`},
		"a folder as the interpreter":  {"#!/usr/bin\n", "is not executable"},
		"no interpreter":               {"#!\n", "names no interpreter"},
		"no #!":                        {"exit 0\n", "does not begin with #!"},
		"an empty line before #!":      {"\n#!/bin/sh\n", "does not begin with #!"},
		"a byte order mark":            {"\uFEFF#!/bin/sh\n", "byte order mark"},
		"UTF-16":                       {"\xff\xfe#\x00!\x00/\x00", "byte order mark"},
		"an empty file":                {"", "is empty"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := run(t, handler(t, Options{Program: writeProgram(t, tt.text)}), "")
			if verb(err) != jobdata.OutcomeRetry || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%v, want a failure that is tried again, with %q", err, tt.want)
			}
		})
	}
}

func TestAScriptThatStartsIsNotBlamed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	shell := testkit.Must(exec.LookPath("sh"))
	testkit.Check(t, os.Symlink(shell, filepath.Join(dir, "own-shell")))
	if err := child.CheckScript(shell, "", nil); err != nil {
		t.Errorf("a binary: %v", err)
	}
	for name, text := range map[string]string{
		"a space and an option":          "#! /bin/sh -e\nexit 3\n",
		"a carriage return further down": "#!/bin/sh\nexit 3\n# \r\n",
		"in the PATH of the options":     "#!/usr/bin/env own-shell\nexit 3\n",
		"in the folder of the options":   "#!./own-shell\nexit 3\n",
		"Perl with Windows line endings": "#!/usr/bin/perl -w\r\nexit 3;\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := os.Stat("/usr/bin/perl"); err != nil && strings.Contains(text, "perl") {
				t.Skip("perl is missing")
			}
			err := run(t, handler(t, Options{Program: writeProgram(t, text), Dir: dir, Env: []string{"PATH=" + dir}}), "")
			if err == nil || !strings.HasPrefix(err.Error(), "exit 3") {
				t.Errorf("%v, want exit 3", err)
			}
		})
	}
}
