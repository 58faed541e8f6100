package main

import (
	"log"
	"slices"
	"sync"
	"time"
)

// meter counts the pieces of work that end within the window. The warm-up begins with the first one.
// With a backlog, the warm-up ends after at most a third of it, and the window before it is used up.
type meter struct {
	first, warm, nearlyEmpty chan struct{}

	mu        sync.Mutex
	total     int // pieces in the backlog; 0: there is none
	ended     int
	measuring bool
	times     []time.Duration
}

func newMeter() *meter {
	return &meter{first: make(chan struct{}), warm: make(chan struct{}), nearlyEmpty: make(chan struct{})}
}

// add counts a piece of work that has taken this long.
func (m *meter) add(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended++
	if m.ended == 1 {
		close(m.first)
	}
	switch m.ended {
	case m.total / 3:
		close(m.warm)
	case m.total * 9 / 10:
		close(m.nearlyEmpty)
	}
	if m.measuring {
		m.times = append(m.times, took)
	}
}

func (m *meter) setMeasuring(on bool) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.measuring = on
	return time.Now()
}

// measure waits for the end of the window, and returns its figures.
func (m *meter) measure() map[string]float64 {
	wait := func(most time.Duration, event <-chan struct{}) {
		select {
		case <-time.After(most):
		case <-event:
		}
	}
	<-m.first
	wait(*warmUp, m.warm)
	began := m.setMeasuring(true)
	wait(*window, m.nearlyEmpty)
	seconds := m.setMeasuring(false).Sub(began).Seconds()
	if len(m.times) == 0 {
		log.Fatal("no work has ended in the measured time")
	}
	slices.Sort(m.times)
	var sum time.Duration
	for _, took := range m.times {
		sum += took
	}
	percentile := func(p int) float64 { return m.times[(len(m.times)-1)*p/100].Seconds() * 1000 }
	return map[string]float64{
		"rate": float64(len(m.times)) / seconds,
		"busy": 100 * sum.Seconds() / seconds / float64(*workers),
		"p50":  percentile(50),
		"p99":  percentile(99),
	}
}
