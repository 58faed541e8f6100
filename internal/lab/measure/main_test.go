package measure

import (
	"context"
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

// TestMain also plays one more process of a bench.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "bench-worker" {
		if err := Work(context.Background(), os.Args[2], nil); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	// Shutdown of gossip does not wait for a probe under way.
	redistest.Main(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probe"))
}
