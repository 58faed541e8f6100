package lifecycle

import "sync"

// Tasks holds work that runs beside a node, such as its relays. A task may be added before or after
// the start. The zero value has none, and is safe for concurrent use.
type Tasks[T any] struct {
	mu    sync.Mutex
	all   []T
	start func(T) // nil while tasks do not run
}

// Add starts the task at once if the others run.
func (s *Tasks[T]) Add(task T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, task)
	if s.start != nil {
		s.start(task)
	}
}

// All returns a slice that the caller must not change. Add does not change it either.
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
