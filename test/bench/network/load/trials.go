package main

import (
	"math/rand/v2"
	"time"
)

// startsPerSecond is the mean rate of the trial start.
const startsPerSecond = 200

// enqueues lets each caller enqueue one job after the other.
func enqueues(s system, m *meter) {
	all := []system{s}
	for len(all) < *clients {
		all = append(all, openKelpie())
	}
	for caller := range *callers {
		go func() {
			for {
				began := time.Now()
				all[caller%len(all)].enqueue(caller % *queues)
				m.add(time.Since(began))
			}
		}()
	}
}

// starts enqueues at random times into random queues, and does not wait for earlier calls.
func starts(s system, m *meter) {
	s.work(func(p payload) { m.add(time.Since(time.Unix(0, p.At))) })
	s.enqueue(0)
	<-m.first
	go func() {
		for next := time.Now(); ; {
			next = next.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / startsPerSecond))
			time.Sleep(time.Until(next))
			go s.enqueue(rand.N(*queues))
		}
	}()
}

// drain works off a backlog. The handlers' times vary by half, so that they do not end in step.
func drain(s system, m *meter) {
	m.total = *backlog
	s.fill(*backlog)
	s.work(func(payload) {
		began := time.Now()
		if *handler > 0 {
			time.Sleep(*handler/2 + rand.N(*handler))
		}
		m.add(time.Since(began))
	})
}

// spread handles messages on as many goroutines as there are workers.
func spread[T any](messages <-chan T, handle func(T)) {
	for range *workers {
		go func() {
			for message := range messages {
				handle(message)
			}
		}()
	}
}
