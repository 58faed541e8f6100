package crash

import "testing"

func TestCrashes(t *testing.T) {
	go panic("out of order")
	select {}
}
