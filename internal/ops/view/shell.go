package view

import (
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Much of Kelpie's advice is a command that the operator copies into a shell. Such a command often contains a job
// id or a group name that a user has chosen. These functions quote that text, so that neither the shell nor the
// flag parser misreads it.

// ShellQuote quotes a text for a shell if it is necessary.
func ShellQuote(s string) string {
	if strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:=,+@") == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// LastArgument quotes a user's text for use as the last argument of a command. If the text looks like a flag, "--"
// is put before it.
func LastArgument(text string) string {
	if text != "-" && strings.HasPrefix(text, "-") {
		return "-- " + ShellQuote(text)
	}
	return ShellQuote(text)
}

// FinishMoveCommand returns the command line that finishes an interrupted move of jobs (a transfer), and all other
// transfers between the same two queues.
func FinishMoveCommand(t store.Transfer) string {
	return "kelpie jobs edit -q " + t.Source + " --set-queue " + t.Target + " " + LastArgument(t.Jobs[0].ID)
}
