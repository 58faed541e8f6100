package jobdata

import "testing"

func TestShortenCutsBetweenCharacters(t *testing.T) {
	t.Parallel()
	for n, want := range map[int]string{0: "...", 1: "M...", 2: "M...", 3: "Mü...", 7: "Müller"} {
		if got := Shorten("Müller", n); got != want {
			t.Errorf("after %d bytes: %q, want %q", n, got, want)
		}
	}
}
