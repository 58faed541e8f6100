// Package troubled has what a soak tells the judge about its queue with troubles.
package troubled

// RepairedJobs is a name of Coverage: healthy jobs that were enqueued with a mistake, and edited.
const RepairedJobs = "repaired jobs"

// Result says how healthy jobs have fared beside a sick worker, a failing tenant and a kind without a worker.
type Result struct {
	Ended     int        `json:"ended"`
	Repaired  int        `json:"repaired"`
	SickNamed int        `json:"sick_named"`      // looks at which the sick worker was named
	Harms     []string   `json:"harms,omitempty"` // a sentence for each
	Waits     [][2]int64 `json:"waits,omitempty"` // T of the enqueue and of the first start, if they are a second apart
}
