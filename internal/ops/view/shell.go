package view

import (
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
)

// ShellQuote quotes a text for a shell if it is necessary.
func ShellQuote(s string) string {
	if strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:=,+@") == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// LastArgument writes a user's text as the last argument of a command.
func LastArgument(text string) string {
	if text != "-" && strings.HasPrefix(text, "-") {
		return "-- " + ShellQuote(text)
	}
	return ShellQuote(text)
}

// FinishMoveCommand returns the command line that finishes a transfer, and all others between its two queues.
func FinishMoveCommand(t store.Transfer) string {
	return "kelpie jobs edit -q " + t.Source + " --set-queue " + t.Target + " " + LastArgument(t.Jobs[0].ID)
}
