//go:build nocontainer

package redistest

import (
	"context"
	"errors"
)

// "make test" sets the tag nocontainer if it has found a redis-server. That keeps the hundred
// packages of the Docker client out of each test program.

func dockerAnswers() bool { return false }

func startContainer(context.Context, string, config) (backend, error) {
	return nil, errors.New("these tests were built with the tag nocontainer")
}
