package command

import (
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
)

func TestLineWriterJoinsSplitsAndCutsLines(t *testing.T) {
	var got []string
	w := lineWriter{log: func(line string) { got = append(got, line) }}
	for _, part := range []string{"on", "e\r\n\ntwo\n10%\r20%\r", strings.Repeat("x", 5000), "y\nno end"} {
		if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(part), err)
		}
	}
	w.flush()
	if want := []string{"one", "two", "10%", "20%", strings.Repeat("x", store.MaxLogLine+1), "no end"}; !slices.Equal(got, want) {
		t.Errorf("lines %q, want %q", got, want)
	}
}
