package check

import (
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// Verdicts of the run and of each invariant. Unknown means that the history does not
// show it: too little happened, or the set-up was broken.
const (
	Pass    = "PASS"
	Fail    = "FAIL"
	Unknown = "UNKNOWN"
)

// Verdict is the result of judging a history. Its JSON is part of report.json.
type Verdict struct {
	Verdict    string             `json:"verdict"`
	Why        []string           `json:"why,omitempty"` // a sentence for each reason against PASS, the most important first
	Invariants []Invariant        `json:"invariants"`    // always all of them, in the order of Rules
	Coverage   []Coverage         `json:"coverage"`      // always all of them, in the order of Coverages
	Measures   map[string]float64 `json:"measures"`      // by name, if it could be measured
	Bars       []Bar              `json:"bars"`          // in the order of Run.Bars
	Kills      []Recovery         `json:"kills"`         // in the order of time
	Duplicates []Duplicate        `json:"duplicates"`    // the unexplained first; at most MostDuplicates
	Recovery   []Bucket           `json:"recovery"`      // ms, of Kills with a Running and Redis up
	Lateness   []Bucket           `json:"lateness"`      // ms, of the delayed jobs that found a free slot
	Lost       []string           `json:"lost"`          // "<queue>/<id>" of accepted jobs that are missing, also of those within Run.Loss; at most MostDetails
	Took       int64              `json:"took"`          // µs that the judge needed
}

// Bounds of the lists in a Verdict. Counts are always of all.
const (
	MostDetails    = 20
	MostDuplicates = 1000
)

// Invariant is one rule that a history must not break.
type Invariant struct {
	Name     string   `json:"name"`
	Sentence string   `json:"sentence"` // what holds if it is PASS
	Verdict  string   `json:"verdict"`
	Checked  int      `json:"checked"` // how many jobs, moves and so on were checked
	Count    int      `json:"count"`   // violations
	Details  []string `json:"details,omitempty"`
}

// Coverage counts one kind of event. If Have is less than Need, the run proves too little
// and the verdict is UNKNOWN.
type Coverage struct {
	Name string `json:"name"`
	Have int    `json:"have"`
	Need int    `json:"need"` // 0: not needed
}

// Bar is an upper limit from Run.Bars, with the measured value.
type Bar struct {
	Measure string  `json:"measure"`
	Most    float64 `json:"most"`
	Have    float64 `json:"have"`
	Verdict string  `json:"verdict"` // UNKNOWN: it could not be measured
	Why     string  `json:"why,omitempty"`
}

// Recovery describes the recovery after one kill of a node that held jobs. Durations are
// µs from the kill by this machine's clock; 0 if the step never happened.
type Recovery struct {
	N         int    `json:"n"` // of the fault in the plan
	Kind      string `json:"kind"`
	Node      string `json:"node"`
	Session   string `json:"session"`
	T         int64  `json:"t"`         // of the kill
	Noticed   int64  `json:"noticed"`   // until another node saw fewer members; 0: unknown
	Condemned int64  `json:"condemned"` // until the session was condemned
	Moved     int64  `json:"moved"`     // until the last of its jobs was reclaimed
	Running   int64  `json:"running"`   // until the last of its jobs that were not delayed ran again
	Jobs      int    `json:"jobs"`      // that it held
	RedisUp   bool   `json:"redis_up"`  // no fault of Redis or of the network between kill and Running
	Free      bool   `json:"free"`      // slots were free for all of Jobs all the time
	Sweeper   bool   `json:"sweeper"`   // it held the sweeper lock
}

// Duplicate is a second start of a handler for the same attempt of a job, or a
// start while another run of that job had not ended.
type Duplicate struct {
	ID      string `json:"id"`
	Queue   string `json:"queue"`
	Runs    []Span `json:"runs"`            // all of the job that belong to it, by their start
	Overlap bool   `json:"overlap"`         // two ran at the same time
	Cause   string `json:"cause,omitempty"` // one sentence; "" if the history has none
	Fault   int    `json:"fault,omitempty"` // N of the fault that explains it
}

// Span is one run of a handler.
type Span struct {
	Node    string `json:"node"`
	Attempt int    `json:"attempt"`
	Fence   int64  `json:"fence"`
	From    int64  `json:"from"` // T
	To      int64  `json:"to"`   // T; 0: its end was never written
	Outcome string `json:"outcome,omitempty"`
}

// Bucket counts values above the bound of the one before it, and up to Most.
type Bucket struct {
	Most  float64 `json:"most"` // in the last one the largest value
	Count int     `json:"count"`
}

// Names of the invariants.
const (
	Lost        = "lost"
	Phantom     = "phantom"
	Place       = "place"
	Settlement  = "settlement"
	Attempts    = "attempts"
	FinalState  = "final"
	Early       = "early"
	Slots       = "slots"
	Epoch       = "epoch"
	Turns       = "turns"
	Gone        = "gone"
	Condemned   = "condemned"
	Graceful    = "graceful"
	Payload     = "payload"
	Counters    = "counters"
	Settled     = "settled"
	Duplicated  = "duplicates"
	Full        = "full"
	Held        = "hold"
	Cancelling  = "cancelled"
	Unique      = "unique"
	Ticks       = "ticks"
	Once        = "once"
	Linearizing = "unknown"
	Breaker     = "breaker"
	Groups      = "groups"
	Order       = "order"
	Steps       = "steps"
	Flows       = "flows"
	Announced   = "announced"
	Capacity    = "capacity"
	Ahead       = "ahead"
	Resume      = "resume"
	Signals     = "signals"
	Growth      = "growth"
)

// Rules are the invariants with their sentences, in the order of a report.
var Rules = []struct{ Name, Sentence string }{
	{Lost, "every accepted job ended in exactly one final state, or was lost by Redis within its documented window"},
	{Phantom, "every job was enqueued by somebody, and every run of a handler was claimed"},
	{Place, "every id was in exactly one place, none without a body and no body without a place"},
	{Settlement, "attempts of a job never overlapped in Redis, and only the current token settled it"},
	{Attempts, "no job was tried when its attempts were spent, each ended attempt was counted correctly, and a node's death cost an attempt only for the job that caused it"},
	{FinalState, "a job that had ended never moved again, unless an operator retried or removed it"},
	{Early, "no job started before its due time by Redis's clock"},
	{Slots, "no process ran more handlers than it has workers, and no call claimed more jobs than may run or wait there"},
	{Epoch, "epochs only rose, and no queue accepted an older one than it had seen"},
	{Turns, "the sequence numbers of each sender only rose"},
	{Gone, "no session claimed anything after it was marked gone"},
	{Condemned, "every session that was declared dead had been killed, stopped, cut off or replaced, so no Redis outage marked a node dead or spent an attempt"},
	{Graceful, "graceful stops spent no attempt of a job that may run again"},
	{Payload, "every payload arrived at its handler as it was enqueued or edited"},
	{Counters, "the counters of each queue are equal to what its log shows"},
	{Settled, "after the last fault all jobs ended within the time limit"},
	{Duplicated, "every second run of an attempt, and every two runs at the same time, have a fault as their cause"},
	{Held, "no paused queue handed out a job, and none more than its limit"},
	{Capacity, "no producer took a queue above its capacity, no job was refused below it, and no refused job ran"},
	{Cancelling, "every job that was cancelled while it ran ended as cancelled, and no other did"},
	{Full, "while Redis was out of memory it stored results, nodes started, and a sweeper was elected"},
	{Linearizing, "the replies to clients fit one order of events for each job"},
	{Unique, "every unique key had one owner at a time, refused jobs only while it was held, and was gone at the end"},
	{Ticks, "every tick of a schedule made exactly one job, and none fired early"},
	{Once, "a job with one attempt started at most once, unless its handler or an operator asked for another start, or Redis lost writes"},
	{Breaker, "a node that failed or crashed left jobs to the others until it was healed, no other node was named, and at least half of the nodes kept claiming"},
	{Groups, "no job started above a rate or the limit of its group, or while its group was held or paused, and no key of groups was left"},
	{Order, "the jobs of a group started by priority and arrival, and an ordered job had its group to itself until it had ended"},
	{Steps, "no step of a flow started before the steps that it waits for had ended as it requires, or after a cancel"},
	{Flows, "every flow ended, and each step counted each of its jobs once, as it ended in its queue"},
	{Announced, "the nodes reported a loss of data only if Redis lost writes, and each loss once where the scenario requires it"},
	{Ahead, "no node or pull worker got a job ahead that had only one attempt left, a crash, a group, or a queue with a limit or a rate, and no job that was given back also ran"},
	{Resume, "every job loaded its last saved value and skipped no item, repeated one only after a fault, and left no value behind"},
	{Signals, "every wait had one deadline and one outcome, and no job stayed delayed for more than 2 s with its signal"},
	{edited, "every job that left its queue arrived once, none was in two queues, and each ran with the values of its last edit"},
	{Growth, "in a soak, neither the memory and keys of Redis nor the memory, goroutines, files and metric series of a node kept growing"},
	{sickRule, "a sick machine was named with its cause and replaced in time, the advice worked, and no healthy one was blamed or stopped"},
	{healthy, "in a soak no healthy job with three attempts died, and none that nothing held was over 5 s late"},
}

// Names of the events that a scenario can require, see Coverage.
const (
	Struck        = "faults"                 // of the plan, that hit something
	KillsMidJob   = "kills mid-job"          // kill -9 of a node that held jobs
	SweeperKills  = "sweeper kills"          // kill -9 of the holder of the lock
	StopsMidJob   = "graceful stops mid-job" // SIGTERM of a node that held jobs
	StopsBeyond   = "stops beyond the lease" // SIGSTOP after which the session was condemned
	Refused       = "refused settlements"    // late ones
	Outcomes      = "unknown outcomes"       // calls of producers without an answer
	Reclaimed     = "reclaimed jobs"
	LostReplies   = "lost replies" // replies that the proxy dropped
	LateCopies    = "late copies"  // commands that arrived again or late
	RedisRestarts = "redis restarts"
	RedisOutages  = "redis outages" // Redis paused, busy or away
	Partitions    = "partitions"    // cuts of nodes from Redis or from each other
	Promotions    = "promotions"
	Retries       = "retries"
	DeadJobs      = "dead jobs"
	Sweepers      = "sweepers" // different sessions that became sweeper
	Jobs          = "jobs"     // accepted
	Failovers     = "failovers"
	Rollbacks     = "rollbacks"     // times that Redis lost its last writes
	FullRedis     = "full"          // settlements while Redis was full
	Twins         = "refused twins" // enqueues of an id that was known
	Cancels       = "cancels mid-job"
	Removals      = "removed jobs"
	Revivals      = "revivals"
	Pauses        = "pauses"
	Limits        = "limits"
	KeyRefusals   = "refused duplicates" // enqueues whose unique key was held
	FullQueues    = "refusals of full queues"
	Replacements  = "replaced jobs"
	Expiries      = "expired jobs"
	FiredTicks    = "ticks"                  // that made a job
	OldRuns       = "runs on old nodes"      // see Run.OldNodes
	WorkerKills   = "worker kills mid-job"   // kill -9 of a pull worker that ran jobs
	ExpiredLeases = "expired leases"         // jobs taken from silent pull workers
	LostLeases    = "late worker results"    // results of pull workers that got "lost"
	Elsewhere     = "results at other nodes" // than the one that leased the job
	FailingNodes  = "failing nodes"          // whose handlers all failed
	OnceCut       = "only attempts cut"      // started jobs with one attempt that a stop or a crash made dead

	// While Redis was full.
	FullStarts    = "starts on a full Redis"
	FullElections = "elections on a full Redis"

	// Of durable leases whose session had ended.
	OrphansDone    = "completions after a takeover"
	OrphansExpired = "expiries after a takeover"

	// Of pull workers that ask ahead.
	HeldAhead    = "jobs held ahead"
	GivenBack    = "jobs given back" // that returned to their queue
	KillsAhead   = "kills with jobs ahead"
	StopsAhead   = "graceful stops with jobs ahead"
	FreezesAhead = "freezes with jobs ahead"
	LimitsAhead  = "limits set with jobs ahead" // also rates

	takenAhead = "jobs taken ahead" // by nodes, in a run with delays

	// Of groups.
	GroupsFull    = "groups at their limit" // starts that took the last slot of a group
	RatesUsed     = "rates used up"         // starts that took the last token of a group or a queue
	GroupHolds    = "group holds"
	HeadsAgain    = "heads started again"
	GroupsBlocked = "blocked groups" // by a dead head

	// Of jobs that save and wait.
	Saves         = "saves"
	RefusedSaves  = "refused saves" // of attempts that had lost their job
	ResumedJobs   = "resumed jobs"  // attempts that began after the first item
	MovedJobs     = "jobs moved at a save"
	CrashesReset  = "counts of crashes reset"       // of dead jobs, by a new value
	CrashesKept   = "counts of crashes kept"        // of dead jobs
	EndedWaits    = "ended waits"                   // jobs that went on after their wait
	RepeatedWaits = "repeated waits"                // for a name whose wait was open
	RacingSignals = "signals before the wait began" // but after the handler had looked for them
	WakingSignals = "signals that woke a job"
	LateSignals   = "signals after the timeout"

	// Of flows.
	FlowsEnded     = "ended flows"              // that lost no writes
	FlowsInLoss    = "flows during lost writes" // that ended
	FlowsCancelled = "cancelled flows"
	AddedJobs      = "added jobs"
	InputsRead     = "inputs"
	JobsRedone     = "jobs of retried flows"
	IDsReserved    = "reserved ids" // of jobs that a cancel found missing
)

// Coverages lists these names in the order of a report.
var Coverages = []string{
	Struck, KillsMidJob, SweeperKills, StopsMidJob, StopsBeyond, Refused, Outcomes, Reclaimed, LostReplies, LateCopies,
	RedisRestarts, RedisOutages, Partitions, Promotions, Retries, DeadJobs, Sweepers, Jobs, Failovers, Rollbacks, FullRedis, Twins,
	Cancels, Removals, Revivals, Pauses, Limits, FullQueues, KeyRefusals, Replacements, Expiries, FiredTicks, OldRuns,
	WorkerKills, ExpiredLeases, LostLeases, Elsewhere, FailingNodes, OnceCut, OrphansDone, OrphansExpired,
	FullStarts, FullElections, relayedRows, machines.Backups, evidence.RepairedJobs,
	HeldAhead, GivenBack, KillsAhead, StopsAhead, FreezesAhead, LimitsAhead, takenAhead,
	GroupsFull, RatesUsed, GroupHolds, HeadsAgain, GroupsBlocked,
	FlowsEnded, FlowsInLoss, FlowsCancelled, AddedJobs, InputsRead, JobsRedone, IDsReserved,
	Saves, RefusedSaves, ResumedJobs, MovedJobs, CrashesReset, CrashesKept, EndedWaits, RepeatedWaits, RacingSignals, WakingSignals, LateSignals,
	evidence.MovedJobs, evidence.KilledBeforeArrival, evidence.KilledAfterArrival, evidence.EditedRuns, evidence.EditedPayloads, evidence.MovedOnlyAttempts,
	evidence.CancelOfMissingJob, evidence.RemovalBeforeStep, evidence.EndDuringLostLooks, evidence.CancelOnDeadNode, evidence.LateResult,
}

// Names of the measures.
const (
	MeasureLost       = "lost"            // accepted jobs that are missing, also those within Run.Loss
	RecoveryP50       = "recovery_p50_ms" // kill to the start of the last job that the node held; kills with Redis up and slots free
	RecoveryP95       = "recovery_p95_ms" //
	RecoveryMax       = "recovery_max_ms" //
	LateP50           = "late_p50_ms"     // start minus due by Redis's clock, of delayed jobs that found a free slot
	LateP99           = "late_p99_ms"     //
	LateMax           = "late_max_ms"     //
	MeasureDuplicates = "duplicates"      // Duplicate, all causes
	MeasureReclaimed  = "reclaimed"       // jobs taken from dead sessions
	SpentGraceful     = "attempts_spent_graceful"
	Unexplained       = "condemned_unexplained"
	StaleRefused      = "stale_refused"      // late results that were refused
	SettledAgain      = "settled_again"      // refused results that had counted and were sent again, because the reply was lost
	PausePromotion    = "pause_promotion_ms" // the longest time that a due job was not promoted
	Throughput        = "throughput"         // settled jobs a second, from the first job to the last
	SettleTime        = "settle_ms"          // from the end of the last fault until all jobs had ended
	LossWindow        = "loss_window_ms"     // age of the oldest acknowledged job that Redis lost, when it lost it
	TickStoredP99     = "tick_stored_p99_ms" // from a tick until its job was stored, by Redis's clock
	TickLateP50       = "tick_late_p50_ms"   // from a tick until its job was claimed
	TickLateP99       = "tick_late_p99_ms"   //
	TickLateMax       = "tick_late_max_ms"   //
	ItemsRepeated     = "items_repeated"     // of jobs that save after each item

	// Of the queues of other shards, during the fault of a shard.
	OthersPause     = "other_shards_pause_ms"  // the longest time in which one of them started no job
	OthersCancelled = "other_shards_cancelled" // handlers that their node cancelled for a lost session

	// Of groups, while workers were free.
	GroupIdle     = "group_idle_max_ms"     // the longest time in which a group had a job that could start
	GroupRecovery = "group_recovery_max_ms" // from a kill until the groups of the node's jobs had started all that they could
)
