package nodecmd

import (
	"os"
	"syscall"
	"testing"
)

func TestWhichSignalsEndANode(t *testing.T) {
	for name, tt := range map[string]struct {
		signal   os.Signal
		terminal bool
		want     bool
	}{
		"SIGTERM does":                     {syscall.SIGTERM, false, true},
		"SIGINT does":                      {os.Interrupt, false, true},
		"SIGHUP of a closed terminal does": {syscall.SIGHUP, true, true},
		"SIGHUP of logrotate does not":     {syscall.SIGHUP, false, false},
		"SIGUSR1 does not, in a terminal":  {syscall.SIGUSR1, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := drainSignal{terminal: tt.terminal}
			if got := s.ends(tt.signal); got != tt.want {
				t.Errorf("%v", got)
			}
		})
	}
}
