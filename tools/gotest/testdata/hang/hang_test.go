package hang

import "testing"

var hangs = make(chan struct{})

func TestHangs(t *testing.T) {
	t.Parallel()
	close(hangs)
	select {}
}

func TestPassesMeanwhile(t *testing.T) {
	t.Parallel()
	<-hangs
}
