//go:build nocontainer

package redistest

import (
	"context"
	"errors"
)

// Tests can get their Redis from a Docker container (see container.go), but the Docker client adds about a hundred
// packages to each test program, which slows down linking. So if "make test" has found a redis-server, it sets the
// build tag nocontainer. These stubs then take the place of the container code, and report that there is no Docker.

func dockerAnswers() bool { return false }

func startContainer(context.Context, string, config) (backend, error) {
	return nil, errors.New("these tests were built with the tag nocontainer")
}
