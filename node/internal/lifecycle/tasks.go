package lifecycle

import "sync"

// Tasks holds background work that runs beside a node, such as the relays that move jobs from an outbox table to
// Redis. A program may add a task before the node starts or while it runs, and Tasks starts the task in both cases.
// The zero value has no tasks, and is safe for concurrent use.
type Tasks[T any] struct {
	mu    sync.Mutex
	all   []T
	start func(T) // nil while tasks do not run
}

// Add adds a task, and starts it at once if the other tasks are running.
func (s *Tasks[T]) Add(task T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, task)
	if s.start != nil {
		s.start(task)
	}
}

// All returns the tasks. The caller must not change the slice, and a later Add does not change it either.
func (s *Tasks[T]) All() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all
}

// StartEach calls start for each task, also for those that are added later, until end is called.
// start must not block.
func (s *Tasks[T]) StartEach(start func(T)) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start = start
	for _, task := range s.all {
		start(task)
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.start = nil
	}
}
