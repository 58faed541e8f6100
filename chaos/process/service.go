package process

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"sync"
)

// A chaos run kills and restarts the same node many times, and each restart is a new process. A Service stands for
// that node over all its processes. It also remembers whether the run has killed or stopped the current process on
// purpose, so that it can report any other exit, such as a panic, as a failure.

// Service is a program that keeps its name and its log over restarts. Its methods are safe for concurrent use. A
// signal does nothing while no process runs.
type Service struct {
	name    string
	group   *Group
	command func() Command
	failed  func(error)

	mu      sync.Mutex
	current *instance // the latest process; nil before the first start
	exits   sync.WaitGroup
}

// instance is one process of a Service. The service's lock guards its flags.
type instance struct {
	*Child
	killed, terminated bool
}

// NewService returns a service that does not run yet. It calls command at each start.
//
// failed is called on another goroutine if a process ends although neither Kill nor Term was called, or if it
// panics after Term. The error is nil if the exit status was 0.
func NewService(name string, g *Group, command func() Command, failed func(error)) *Service {
	return &Service{name: name, group: g, command: command, failed: failed}
}

// Name returns the name of the service, which stays the same over restarts.
func (s *Service) Name() string { return s.name }

// Start starts a new process, and does not wait until it is ready. It returns an error if a process of the service
// is still running.
func (s *Service) Start(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running() {
		return fmt.Errorf("%s runs already, as process %d", s.name, s.current.PID())
	}
	c := s.command()
	c.Name = s.name
	child, err := s.group.Start(c)
	if err != nil {
		return err
	}
	i := &instance{Child: child}
	s.current = i
	s.exits.Go(func() { s.wait(i) })
	return nil
}

// exitPanic is the exit status of a Go program that panicked.
const exitPanic = 2

func (s *Service) wait(i *instance) {
	err := i.Err()
	var exit *exec.ExitError
	panicked := errors.As(err, &exit) && exit.ExitCode() == exitPanic
	s.mu.Lock()
	expected := i.killed || i.terminated && !panicked
	s.mu.Unlock()
	if expected {
		return
	}
	if err != nil {
		err = fmt.Errorf("%s ended by itself: %w: %s", s.name, err, i.LogTail(3))
	}
	s.failed(err)
}

// running is Running for a caller that holds the lock.
func (s *Service) running() bool { return s.current != nil && !s.current.HasEnded() }

// Running reports whether the process exists. A paused process counts as running.
func (s *Service) Running() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running()
}

// PID is the process id of the last process; 0 before the first.
func (s *Service) PID() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return 0
	}
	return s.current.PID()
}

// Ended returns a channel that is closed once the latest process is gone. Before the first start, the channel is
// closed already.
func (s *Service) Ended() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		closed := make(chan struct{})
		close(closed)
		return closed
	}
	return s.current.Ended()
}

// Kill ends the process as kill -9 does, also a paused one, and waits until it is
// gone.
func (s *Service) Kill() { s.signal((*Child).Kill, func(i *instance) { i.killed = true }) }

// Term asks the process to end and does not wait. A paused one ends after Resume.
func (s *Service) Term() { s.signal((*Child).Term, func(i *instance) { i.terminated = true }) }

// Pause freezes the process.
func (s *Service) Pause() { s.signal((*Child).Pause, func(*instance) {}) }

// Resume continues a paused process.
func (s *Service) Resume() { s.signal((*Child).Resume, func(*instance) {}) }

func (s *Service) signal(send func(*Child), note func(*instance)) {
	s.mu.Lock()
	i := s.current
	running := s.running()
	if running {
		note(i)
	}
	s.mu.Unlock()
	if running {
		send(i.Child)
	}
}

// Close kills the process and waits until failed has returned.
func (s *Service) Close() {
	s.Kill()
	s.exits.Wait()
}
