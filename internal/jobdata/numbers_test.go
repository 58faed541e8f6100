package jobdata

import (
	"testing"
)

func TestAFormattedDurationIsReadAgain(t *testing.T) {
	for _, text := range []string{"0", "250ms", "10s", "1m30s", "10m", "1h30m", "1h0m10s", "36h", "7d", "36500d"} {
		if d, err := ParseDuration(text); err != nil || FormatDuration(d) != text {
			t.Errorf("%s became %s, %v", text, FormatDuration(d), err)
		}
	}
}
