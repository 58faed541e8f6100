package history

import "strconv"

// A flow is a graph of steps, and each step consists of jobs. To judge a flow, the judge compares three records,
// whose types are defined here: the graph that the run asked for (Graph), what each handler read and added
// (FlowRun), and what Kelpie reports about the flow at the end (FlowFinal).

// FlowJobPrefix begins the id of each job of a flow.
const FlowJobPrefix = "flow:"

// Values of Op.Verb for flows. Op.ID is the id of the flow, and Op.State its state as the caller
// last saw it.
const (
	StartFlow  = "flow-start"
	RetryFlow  = "flow-retry"
	CancelFlow = "flow-cancel"
)

// Graph is the definition with which a flow was started.
type Graph struct {
	Steps []FlowStep `json:"steps"` // each step comes after the steps that it waits for
}

// FlowStep is the definition of a step.
type FlowStep struct {
	Name   string   `json:"name"`
	Queue  string   `json:"queue"`
	Jobs   int      `json:"jobs"` // how many jobs the step starts with
	After  []string `json:"after,omitempty"`
	Inputs bool     `json:"inputs,omitempty"` // its jobs read the results of the steps in After
	AddsTo []string `json:"adds_to,omitempty"`
	When   string   `json:"when"` // completed, ended or failed
}

// FlowJob identifies a job within its flow, independently of the id that Kelpie gives the job. If a handler added
// the job, the name contains the fence of that handler's attempt.
type FlowJob struct {
	Step string `json:"step"`
	Name string `json:"name"`
}

// Job returns the job with this index among the jobs that the step starts with.
func (s FlowStep) Job(index int) FlowJob { return FlowJob{s.Name, s.Name + "." + strconv.Itoa(index)} }

// Result returns the result that the job's handler gives in the attempt with this fence. So a stored result shows
// which attempt it came from.
func (j FlowJob) Result(fence int64) string { return j.Name + "@" + strconv.FormatInt(fence, 10) }

// FlowRun is what a handler writes to its ledger about one attempt of a flow's job. Inputs and Added are set only
// in the line for the end of the attempt.
type FlowRun struct {
	FlowJob
	Inputs map[string][]string `json:"inputs,omitempty"` // the results that the handler read, by step
	Added  []FlowJob           `json:"added,omitempty"`  // the jobs that the handler added to the flow
}

// FlowFinal is a flow as Kelpie shows it at the end of a run.
type FlowFinal struct {
	State    string               `json:"state"`
	Finished int64                `json:"finished,omitempty"` // µs by Redis's clock
	Steps    map[string]StepFinal `json:"steps"`
}

// StepFinal contains the counts that Kelpie reports for a step, and the list of the step's jobs.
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
