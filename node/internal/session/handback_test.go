package session

import (
	"testing"
	"time"
)

func TestHopeForAHandBack(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		waited, silent time.Duration
		aborted, want  bool
	}{
		"a moment is always waited":                   {waited: handBackLeast - 1, silent: time.Hour, aborted: true},
		"from a silent Redis no more":                 {waited: handBackLeast, silent: handBackLeast, want: true},
		"after a second signal as well":               {waited: handBackLeast, aborted: true, want: true},
		"while it answers there is hope":              {waited: handBackBound - 1, silent: time.Second},
		"but not for ever":                            {waited: handBackBound, want: true},
		"a silence that begins in the middle ends it": {waited: 4 * time.Second, silent: handBackLeast, want: true},
		"one answer that came late does not":          {waited: 4 * time.Second, silent: handBackLeast - 1},
	} {
		t.Run(name, func(t *testing.T) {
			if got := hopeless(tt.waited, tt.silent, tt.aborted); got != tt.want {
				t.Errorf("hopeless(%v, %v, %v) = %v, want %v", tt.waited, tt.silent, tt.aborted, got, tt.want)
			}
		})
	}
}
