package input

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// endless repeats a block for ever.
type endless string

func (e endless) Read(p []byte) (int, error) { return copy(p, e), nil }

func TestAnEndlessLineEndsTheInput(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for _, tt := range []struct{ start, repeated string }{
		{"", "x"}, {"", " "}, {"", "[]"}, {"[", "["}, {"[", ","}, {`[{"payload":[`, "1,\n"}, {"{\n", `"a":1,`},
	} {
		jobs := NewJobs(io.MultiReader(strings.NewReader("{\"kind\":\"a\"}\n"+tt.start), endless(strings.Repeat(tt.repeated, 4096))))
		var chunk Chunk
		read := 0
		for chunk.Err == nil && read < 2 {
			chunk = jobs.Chunk(queue.Request{}, nil)
			read += len(chunk.Items)
		}
		if read != 1 || !errors.Is(chunk.Err, ErrEndlessLine) || !strings.HasPrefix(chunk.Err.Error(), "line 2 has no end") {
			t.Errorf("%+v: %d jobs, and then %v", tt, read, chunk.Err)
		}
	}
}
