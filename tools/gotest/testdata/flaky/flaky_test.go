package flaky

import (
	"fmt"
	"testing"
)

var neighbourRan bool

func TestNeighbour(*testing.T) { neighbourRan = true }

func TestFailsAfterItsNeighbour(t *testing.T) {
	if neighbourRan {
		t.Fail()
	}
}

func TestHasAnotherNameAlone(t *testing.T) {
	t.Run(fmt.Sprint(neighbourRan), func(t *testing.T) { t.Fail() })
}
