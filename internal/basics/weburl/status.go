package weburl

import "errors"

// StatusError is the error of a webhook whose receiver has answered with an HTTP status other than success. It
// keeps the status, so that a caller can react to it: the notifier, for example, repeats a rejected message in a
// simpler form after the status 400.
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
