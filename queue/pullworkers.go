package queue

// PullWorkersInfo describes the live pull workers of a node that ask for the same queues and kinds.
type PullWorkersInfo struct {
	Queues    []string         `json:"queues"`
	Kinds     []string         `json:"kinds,omitempty"`      // up to 50; "*" stands for all. None if they have not polled this node
	MoreKinds int              `json:"more_kinds,omitempty"` // that are not named
	Workers   []PullWorkerInfo `json:"workers"`
}

// PullWorkerInfo describes a pull worker as one node sees it.
type PullWorkerInfo struct {
	Name    string `json:"name"`
	Address string `json:"address,omitempty"` // from which it calls, unless its name begins with its host
	Slots   int    `json:"slots,omitempty"`   // 0 if it does not say how many jobs it can run
	Jobs    int    `json:"jobs,omitempty"`    // whose leases this node watches

	// SilentMS is the time from its last call to the node's last heartbeat. It is 0 during a poll, and
	// for 2 s after a call.
	SilentMS int64 `json:"silent_ms,omitempty"`

	// Only an agent for crontabs has these. Its polls with an AgentID are listed apart from its other calls.
	AgentID          string `json:"agent_id,omitempty"`          // of its process, unless it shares its name on purpose
	UnreportedFaults int    `json:"unreported_faults,omitempty"` // while the nodes refuse the schedule that lists them
}
