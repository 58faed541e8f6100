package handlers

import (
	"strings"

	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
)

const maxErrorLine = 500 // bytes

// ErrorLine returns the error of a handler as one line of at most 500 bytes, for use in logs and reports. The
// error's Error method is the user's code, so ErrorLine recovers from a panic in it instead of letting the node
// crash.
func ErrorLine(err error) (line string) {
	if err == nil {
		return ""
	}
	defer func() {
		if recover() != nil {
			line = "an error whose text panics"
		}
	}()
	line = errorcause.Line(err.Error())
	return strings.ToValidUTF8(line[:min(len(line), maxErrorLine)], "")
}
