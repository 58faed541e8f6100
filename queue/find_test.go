package queue

import (
	"errors"
	"strings"
	"testing"
)

func TestFindSaysWhatAMissingJobMayMean(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		_, err := s.c.Find(s.ctx, "gone")
		if !errors.Is(err, ErrNoJob) || !strings.Contains(err.Error(), "completed, was removed or cancelled, or never existed") {
			t.Errorf("%v", err)
		}
	})
}
