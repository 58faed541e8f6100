package handlers

import (
	"strings"

	"github.com/kelpiehq/kelpie/queue"
)

const maxErrorLine = 500 // bytes

// ErrorLine returns the text of a handler's error, which may panic, as one line.
func ErrorLine(err error) (line string) {
	if err == nil {
		return ""
	}
	defer func() {
		if recover() != nil {
			line = "an error whose text panics"
		}
	}()
	line = queue.ErrorLine(err.Error())
	return strings.ToValidUTF8(line[:min(len(line), maxErrorLine)], "")
}
