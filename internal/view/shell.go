package view

import "strings"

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
