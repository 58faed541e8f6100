package view

import "strings"

// If a handler cannot decode a job's payload, a plain retry fails in the same way. So the advice for such a job is
// different: correct the payload or the handler first. These functions recognize the case for handlers in Go,
// Python and TypeScript, and supply the command.

// IsBadPayload reports whether the error of a job says that its handler could not decode the payload.
// It goes by the text, because pull workers send no reason, and a group of dead jobs has none.
func IsBadPayload(text string) bool {
	return strings.Contains(text, "payload cannot be decoded") || // Go
		strings.HasPrefix(text, "DecodeError: the payload does not fit") || // Python
		strings.HasPrefix(text, "BadPayload: ") // TypeScript
}

// SetPayloadCommand returns the command line that corrects the payload of a job, with a placeholder for it.
func SetPayloadCommand(queue, id string) string {
	return "kelpie jobs edit -q " + queue + " --set-payload PAYLOAD " + LastArgument(id)
}
