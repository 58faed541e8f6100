package weburl

import "errors"

// StatusError is an answer of a webhook's receiver that is no success.
type StatusError struct {
	Status int
	Text   string
}

func (e *StatusError) Error() string { return e.Text }

// StatusOf returns the HTTP status behind the error of a delivery, or 0 if there was no answer.
func StatusOf(err error) int {
	if answer, ok := errors.AsType[*StatusError](err); ok {
		return answer.Status
	}
	return 0
}
