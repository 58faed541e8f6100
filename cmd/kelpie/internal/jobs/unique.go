package jobs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/queue"
)

// Duplicates are the values of --on-duplicate.
var Duplicates = []string{string(queue.DuplicateRefuse), string(queue.DuplicateReplace), string(queue.DuplicateUpdate)}

// parseUnique refuses an empty key, which is most often a variable that was not set.
func parseUnique(s string) (string, error) {
	if s == "" || len(s) > queue.MaxUniqueKey {
		return "", fmt.Errorf("must be 1 to %d bytes", queue.MaxUniqueKey)
	}
	return s, nil
}

func parseUniqueFor(s string) (time.Duration, error) {
	d, err := cli.ParsePositive(s)
	if err == nil && d > queue.MaxUniqueFor {
		err = errors.New("must be at most 1 year")
	}
	return d, err
}

func parseUniqueWhile(s string) (queue.State, error) {
	if s != string(queue.Waiting) {
		return "", errors.New("must be waiting")
	}
	return queue.Waiting, nil
}

func parseDuplicate(s string) (queue.Duplicate, error) {
	if !slices.Contains(Duplicates, s) {
		return "", errors.New("must be refuse, replace or update")
	}
	return queue.Duplicate(s), nil
}

// duplicateView is the JSON of an enqueue whose key was held.
type duplicateView struct {
	Duplicate bool `json:"duplicate,omitempty"` // no new job was stored
	Replaced  bool `json:"replaced,omitempty"`  // the job with the key got the new content
}

func duplicateOf(r queue.Result) duplicateView {
	return duplicateView{r.Replaced || errors.Is(r.Err, queue.ErrDuplicate), r.Replaced}
}

func (d duplicateView) effect() string {
	if d.Replaced {
		return "it got the new payload and options"
	}
	return "no new job was stored"
}
