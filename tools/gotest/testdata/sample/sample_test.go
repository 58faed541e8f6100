package sample

import (
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestPasses(t *testing.T)  { t.Log("all is well") }
func TestSlow(t *testing.T)    { testkit.Slow(t) }
func TestNotHere(t *testing.T) { testkit.NotApplicable(t, "another system") }
func TestLacks(t *testing.T)   { t.Skip("needs jq") }

func TestFails(t *testing.T) {
	t.Run("good", func(*testing.T) {})
	t.Run("Ada's (case)", func(t *testing.T) { t.Error("1 is not 2") })
}
