package command

import (
	"slices"
	"strings"
	"testing"
)

func TestLineWriterJoinsSplitsAndCutsLines(t *testing.T) {
	var got []string
	w := lineWriter{log: func(line string) { got = append(got, line) }}
	for _, part := range []string{"on", "e\r\n\ntwo\n10%\r20%\r\n", strings.Repeat("x", 50_000), "y\nno end"} {
		if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(part), err)
		}
	}
	w.flush()
	if want := []string{"one", "two", "20%", strings.Repeat("x", maxLineBytes), "no end"}; !slices.Equal(got, want) {
		t.Errorf("lines %q, want %q", got, want)
	}
}
