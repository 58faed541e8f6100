package history

import "strconv"

// FlowJobPrefix begins the id of each job of a flow.
const FlowJobPrefix = "flow:"

// Values of Op.Verb for flows. Op.ID is the id of the flow, and Op.State its state as the caller
// last saw it.
const (
	StartFlow  = "flow-start"
	RetryFlow  = "flow-retry"
	CancelFlow = "flow-cancel"
)

// Graph is a flow as it was started.
type Graph struct {
	Steps []FlowStep `json:"steps"` // each after those that it waits for
}

// FlowStep is the definition of a step.
type FlowStep struct {
	Name   string   `json:"name"`
	Queue  string   `json:"queue"`
	Jobs   int      `json:"jobs"` // at the start
	After  []string `json:"after,omitempty"`
	Inputs bool     `json:"inputs,omitempty"` // its jobs read the results of After
	AddsTo []string `json:"adds_to,omitempty"`
	When   string   `json:"when"` // completed, ended or failed
}

// FlowJob names a job in its flow, whatever id Kelpie gives it. The name of an added job has the
// fence of the attempt that added it.
type FlowJob struct {
	Step string `json:"step"`
	Name string `json:"name"`
}

// Job returns one of the jobs that a step has at the start.
func (s FlowStep) Job(index int) FlowJob { return FlowJob{s.Name, s.Name + "." + strconv.Itoa(index)} }

// Result is the result of the attempt with this fence.
func (j FlowJob) Result(fence int64) string { return j.Name + "@" + strconv.FormatInt(fence, 10) }

// FlowRun is what a ledger has about one attempt of a job of a flow.
type FlowRun struct {
	FlowJob
	Inputs map[string][]string `json:"inputs,omitempty"` // end: the results that it read, by step
	Added  []FlowJob           `json:"added,omitempty"`  // end
}

// FlowFinal is a flow as Kelpie shows it at the end of a run.
type FlowFinal struct {
	State    string               `json:"state"`
	Finished int64                `json:"finished,omitempty"` // µs by Redis's clock
	Steps    map[string]StepFinal `json:"steps"`
}

// StepFinal has the counts of a step, and the list of its jobs.
type StepFinal struct {
	State     string     `json:"state"`
	Jobs      int        `json:"jobs"`
	Completed int        `json:"completed"`
	Failed    int        `json:"failed"`
	List      []JobFinal `json:"list"`
}

// JobFinal is a job of a step. State is open, completed or failed.
type JobFinal struct {
	ID     string `json:"id"`
	State  string `json:"state"`
	Result string `json:"result,omitempty"`
}
