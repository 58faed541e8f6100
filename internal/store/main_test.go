package store

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

func TestMain(m *testing.M) { redistest.Main(m) }

const q = "mail" // the queue of most tests

// noon is where each test's clock starts.
var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
