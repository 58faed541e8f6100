package nodecmd

import (
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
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

func TestUnderNohupSIGHUPReloadsAndEndsNothing(t *testing.T) {
	defer signal.Reset(syscall.SIGHUP)
	for _, terminal := range []bool{false, true} {
		signal.Ignore(syscall.SIGHUP)
		reloaded := make(chan struct{})
		ctx, release := DrainOnSignal(t.Context(), zerolog.Nop(), terminal, NewAbortSignal(), func() error {
			close(reloaded)
			return nil
		})
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		select {
		case <-reloaded:
		case <-ctx.Done():
			t.Errorf("terminal %v: the node drains", terminal)
		case <-time.After(10 * time.Second):
			t.Errorf("terminal %v: the node has not reloaded", terminal)
		}
		release()
	}
}
