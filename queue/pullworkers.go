package queue

// PullWorkersInfo describes the live pull workers of a node that ask for the same queues and kinds (job types).
// A pull worker is a process that fetches jobs from a node over HTTP, such as a Python or TypeScript worker.
type PullWorkersInfo struct {
	// Queues lists the queues from which the workers take jobs.
	Queues []string `json:"queues"`

	// Kinds lists up to 50 kinds that the workers ask for. "*" stands for all kinds. The list is empty if the
	// workers have not polled this node.
	Kinds []string `json:"kinds,omitempty"`

	// MoreKinds is the number of further kinds that did not fit into Kinds.
	MoreKinds int `json:"more_kinds,omitempty"`

	// Workers describes each of the workers.
	Workers []PullWorkerInfo `json:"workers"`
}

// PullWorkerInfo describes a pull worker as one node sees it.
type PullWorkerInfo struct {
	// Name is the name that the worker gives in its calls.
	Name string `json:"name"`

	// Address is the address from which the worker calls. It is "" if Name begins with the worker's host.
	Address string `json:"address,omitempty"`

	// Slots is how many jobs the worker can run at the same time, or 0 if the worker does not say.
	Slots int `json:"slots,omitempty"`

	// Jobs is the number of the worker's jobs whose leases this node watches for expiry.
	Jobs int `json:"jobs,omitempty"`

	// SilentMS is the time from the worker's last call to the node's last heartbeat, in milliseconds. It is 0
	// during a poll, and for 2 s after a call.
	SilentMS int64 `json:"silent_ms,omitempty"`

	// AgentID identifies the process of an agent, which is a worker that runs the crontabs of its host. It is
	// "" for other workers, and for an agent that shares its name on purpose. The polls that carry an AgentID
	// are listed separately from the agent's other calls.
	AgentID string `json:"agent_id,omitempty"`

	// UnreportedFaults counts the faults that an agent cannot report, because the nodes reject the schedule
	// that lists these faults. It is 0 for other workers.
	UnreportedFaults int `json:"unreported_faults,omitempty"`

	// FormerHost and PresentHost are the two names of an agent's host, if the agent cannot tell whether that host
	// was renamed or cloned. Otherwise they are "".
	FormerHost  string `json:"former_host,omitempty"`
	PresentHost string `json:"present_host,omitempty"`
}
