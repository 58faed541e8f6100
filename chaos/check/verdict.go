package check

import (
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// The judge's answer about a chaos run is more than PASS or FAIL. A Verdict also says which rules (invariants) were
// broken and how, whether enough happened for the run to prove anything (coverage), and how quickly the cluster
// recovered (measures). Package report shows all this to people, and scenarios use the names below to require
// events and to limit measures.

// Verdicts of the run and of each invariant. Unknown means that the history proves neither Pass nor
// Fail: too little happened, or the test set-up was broken.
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
	Kills      []Recovery         `json:"kills"`         // one for each kill of a node that held jobs, oldest first
	Duplicates []Duplicate        `json:"duplicates"`    // the unexplained first; at most MostDuplicates
	Recovery   []Bucket           `json:"recovery"`      // histogram in ms; see the recovery measures
	Lateness   []Bucket           `json:"lateness"`      // histogram in ms; see the lateness measures
	Lost       []string           `json:"lost"`          // "<queue>/<id>" of the first MostDetails jobs that MeasureLost counts
	Took       int64              `json:"took"`          // µs that the judge needed
}

// Maximum lengths of the lists in a Verdict. Counts and measures include the entries that were left out.
const (
	MostDetails    = 20
	MostDuplicates = 1000
)

// Invariant is one rule that a history must not break.
type Invariant struct {
	Name     string   `json:"name"`
	Sentence string   `json:"sentence"` // what holds if it is PASS
	Verdict  string   `json:"verdict"`
	Checked  int      `json:"checked"` // how many jobs, state changes and so on were checked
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
	Verdict string  `json:"verdict"` // UNKNOWN: it was not measured, or the test computer stalled
	Why     string  `json:"why,omitempty"`
}

// Recovery describes the recovery after one kill of a node that held jobs. Noticed, Condemned, Moved and
// Running are µs since the kill, by the clock of the test machine. Each is 0 if its event never happened.
type Recovery struct {
	N         int    `json:"n"` // number of the fault in Run.Plan
	Kind      string `json:"kind"`
	Node      string `json:"node"`
	Session   string `json:"session"`
	T         int64  `json:"t"`         // time of the kill, in µs of the monotonic clock
	Noticed   int64  `json:"noticed"`   // until another node saw fewer cluster members; 0: unknown
	Condemned int64  `json:"condemned"` // until the session was declared dead
	Moved     int64  `json:"moved"`     // until the last of its jobs was taken from the session
	Running   int64  `json:"running"`   // until the last of its jobs that were not delayed ran again
	Jobs      int    `json:"jobs"`      // how many jobs the node held
	RedisUp   bool   `json:"redis_up"`  // no fault of Redis or of the network between kill and Running
	Free      bool   `json:"free"`      // a slot was free whenever its jobs waited; assumed for pull workers
	Sweeper   bool   `json:"sweeper"`   // it held the sweeper lock
}

// Duplicate describes a job whose handler started again for the same attempt, for example after a crash,
// or started while another run of the job had not ended. A job has at most one Duplicate.
type Duplicate struct {
	ID      string `json:"id"`
	Queue   string `json:"queue"`
	Runs    []Span `json:"runs"`            // the runs that are involved, in the order of their start
	Overlap bool   `json:"overlap"`         // two ran at the same time
	Cause   string `json:"cause,omitempty"` // one sentence; "" if the history has none
	Fault   int    `json:"fault,omitempty"` // number in Run.Plan of the fault that explains it
}

// Span is one run of a handler. Its times are µs by the monotonic clock of the test machine.
type Span struct {
	Node    string `json:"node"`
	Attempt int    `json:"attempt"`
	Fence   int64  `json:"fence"`
	From    int64  `json:"from"` // start
	To      int64  `json:"to"`   // end; 0: it was never recorded
	Outcome string `json:"outcome,omitempty"`
}

// Bucket is one range of a histogram. It counts the values above the previous bucket's Most, up to its own.
type Bucket struct {
	Most  float64 `json:"most"` // upper bound; in the last bucket, the largest value
	Count int     `json:"count"`
}

// Names of the invariants. Rules says what each one requires.
const (
	Lost         = "lost"
	Phantom      = "phantom"
	Place        = "place"
	Settlement   = "settlement"
	attempts     = "attempts"
	finalState   = "final"
	early        = "early"
	slots        = "slots"
	Epoch        = "epoch"
	turns        = "turns"
	gone         = "gone"
	declaredDead = "condemned"
	graceful     = "graceful"
	payload      = "payload"
	counters     = "counters"
	settled      = "settled"
	duplicated   = "duplicates"
	full         = "full"
	held         = "hold"
	cancelling   = "cancelled"
	unique       = "unique"
	ticks        = "ticks"
	once         = "once"
	linearizing  = "unknown"
	breaker      = "breaker"
	groups       = "groups"
	order        = "order"
	steps        = "steps"
	flows        = "flows"
	announced    = "announced"
	capacity     = "capacity"
	ahead        = "ahead"
	resume       = "resume"
	signals      = "signals"
	growth       = "growth"
)

// Rules are the invariants with their sentences, in the order of a report.
var Rules = []struct{ Name, Sentence string }{
	{Lost, "every accepted job ended in exactly one final state, or was lost by Redis within its documented window"},
	{Phantom, "every job was enqueued by somebody, and every run of a handler was claimed"},
	{Place, "every id was in exactly one place, none without a body and no body without a place"},
	{Settlement, "attempts of a job never overlapped in Redis, and only the current token settled it"},
	{attempts, "no job was tried when its attempts were spent, each ended attempt was counted correctly, and a node's death cost an attempt only for the job that caused it"},
	{finalState, "a job that had ended never moved again, unless an operator retried or removed it"},
	{early, "no job started before its due time by Redis's clock"},
	{slots, "no process ran more handlers than it has workers, and no call claimed more jobs than may run or wait there"},
	{Epoch, "epochs only rose, and no queue accepted an older one than it had seen"},
	{turns, "the sequence numbers of each sender only rose"},
	{gone, "no session claimed anything after it was marked gone"},
	{declaredDead, "every session that was declared dead had been killed, stopped, cut off or replaced, so no Redis outage marked a node dead or spent an attempt"},
	{graceful, "graceful stops spent no attempt of a job that may run again"},
	{payload, "every payload arrived at its handler as it was enqueued or edited"},
	{counters, "the counters of each queue are equal to what its log shows"},
	{settled, "after the last fault all jobs ended within the time limit"},
	{duplicated, "every second run of an attempt, and every two runs at the same time, have a fault as their cause"},
	{held, "no paused queue handed out a job, and none more than its limit"},
	{capacity, "no producer took a queue above its capacity, no job was refused below it, and no refused job ran"},
	{cancelling, "every job that was cancelled while it ran ended as cancelled, and no other did"},
	{full, "while Redis was out of memory it stored results, nodes started, and a sweeper was elected"},
	{linearizing, "the replies to clients fit one order of events for each job"},
	{unique, "every unique key had one owner at a time, refused jobs only while it was held, and was gone at the end"},
	{ticks, "every tick of a schedule made exactly one job, none fired early, and each tick of a crontab ran once"},
	{crontabRule, "no tick of a crontab ran twice or early, each tick succeeded, was skipped behind a run or was reported, and no all-clear came without a success"},
	{toldRule, "while a queue stood still, a kind only failed, Redis refused jobs or a schedule had lost ticks, kelpie top had a problem that named it"},
	{quietRule, "kelpie top had no false problem in a run without faults, in rolling restarts, or in a soak"},
	{once, "a job with one attempt started at most once, unless its handler or an operator asked for another start, or Redis lost writes"},
	{breaker, "a node that failed or crashed left jobs to the others until it was healed, no other node was named, and at least half of the nodes kept claiming"},
	{groups, "no job started above a rate or the limit of its group, or while its group was held or paused, and no key of groups was left"},
	{order, "the jobs of a group started by priority and arrival, and an ordered job had its group to itself until it had ended"},
	{steps, "no step of a flow started before the steps that it waits for had ended as it requires, or after a cancel"},
	{flows, "every flow ended, and each step counted each of its jobs once, as it ended in its queue"},
	{announced, "the nodes reported a loss of data only if Redis lost writes, and each loss once where the scenario requires it"},
	{ahead, "no node or pull worker got a job ahead that had only one attempt left, a crash, a group, or a queue with a limit or a rate, and no job that was given back also ran"},
	{resume, "every job loaded its last saved value and skipped no item, repeated one only after a fault, and left no value behind"},
	{signals, "every wait had one deadline and one outcome, and no job stayed delayed for more than 2 s with its signal"},
	{edited, "every job that left its queue arrived once, none was in two queues, and each ran with the values of its last edit"},
	{followed, "every follower ended with the text of the last attempt, or was told what is missing"},
	{growth, "in a soak, neither the memory and keys of Redis nor the memory, goroutines, files and metric series of a node kept growing"},
	{sickRule, "a sick machine was named with its cause and replaced in time, the advice worked, no healthy one was blamed or stopped, and a slower replica kept up"},
	{healthy, "in a soak no healthy job with three attempts died, and none that nothing held was over 5 s late"},
}

// Names of the events that a scenario can require, see Coverage.
const (
	struck        = "faults"                 // planned faults that hit a target
	KillsMidJob   = "kills mid-job"          // kill -9 of a node that held jobs
	sweeperKills  = "sweeper kills"          // kill -9 of the node that was the sweeper
	stopsMidJob   = "graceful stops mid-job" // SIGTERM of a node that held jobs
	stopsBeyond   = "stops beyond the lease" // SIGSTOP after which the session was declared dead
	Refused       = "refused settlements"    // results that Redis refused because they were late
	outcomes      = "unknown outcomes"       // calls of producers without an answer
	reclaimed     = "reclaimed jobs"         // jobs taken from dead sessions
	lostReplies   = "lost replies"           // replies of Redis that the fault proxy dropped
	lateCopies    = "late copies"            // commands that arrived again or late
	redisRestarts = "redis restarts"
	redisOutages  = "redis outages" // Redis paused, busy or away
	partitions    = "partitions"    // cuts of nodes from Redis or from each other
	promotions    = "promotions"
	Retries       = "retries"
	deadJobs      = "dead jobs"
	sweepers      = "sweepers" // different sessions that became sweeper
	jobs          = "jobs"     // accepted enqueues
	failovers     = "failovers"
	Rollbacks     = "rollbacks"     // times that Redis lost its last writes
	fullRedis     = "full"          // results stored while Redis was out of memory
	twins         = "refused twins" // enqueues refused because the id was taken
	cancels       = "cancels mid-job"
	removals      = "removed jobs"
	revivals      = "revivals" // dead jobs that were retried
	pauses        = "pauses"
	limits        = "limits"             // changes of a queue's limit
	keyRefusals   = "refused duplicates" // enqueues whose unique key was held
	fullQueues    = "refusals of full queues"
	replacements  = "replaced jobs"
	expiries      = "expired jobs"
	firedTicks    = "ticks"                  // ticks of schedules that made a job
	OldRuns       = "runs on old nodes"      // see Run.OldNodes
	workerKills   = "worker kills mid-job"   // kill -9 of a pull worker that ran jobs
	expiredLeases = "expired leases"         // jobs taken from silent pull workers
	lostLeases    = "late worker results"    // results of pull workers that got the reply "lost"
	elsewhere     = "results at other nodes" // results accepted by a node that had not leased the job
	failingNodes  = "failing nodes"          // nodes whose handlers all failed
	onceCut       = "only attempts cut"      // started jobs with one attempt that a stop or a crash made dead

	// Nodes that started, and sweepers that were elected, while Redis was out of memory.
	fullStarts    = "starts on a full Redis"
	fullElections = "elections on a full Redis"

	// Attempts of pull workers that completed, or whose durable lease expired, after the session of
	// the granting node had ended.
	orphansDone    = "completions after a takeover"
	orphansExpired = "expiries after a takeover"

	// Events of pull workers that prefetch jobs. A job is held ahead while it waits for a free slot.
	heldAhead    = "jobs held ahead"
	givenBack    = "jobs given back" // prefetched jobs that returned to their queue
	killsAhead   = "kills with jobs ahead"
	stopsAhead   = "graceful stops with jobs ahead"
	freezesAhead = "freezes with jobs ahead"
	limitsAhead  = "limits set with jobs ahead" // a rate counts as a limit

	takenAhead = "jobs taken ahead" // by nodes, in a run with delays

	// Events of groups.
	groupsFull    = "groups at their limit" // starts that took the last slot of a group
	ratesUsed     = "rates used up"         // starts that took the last token of a group or a queue
	groupHolds    = "group holds"
	headsAgain    = "heads started again" // repeated starts of the first job of an ordered group
	groupsBlocked = "blocked groups"      // strict groups whose first job became dead

	// Events of long jobs, which save their progress or wait for a signal.
	saves         = "saves"
	refusedSaves  = "refused saves"                 // saves by attempts that had lost their job
	resumedJobs   = "resumed jobs"                  // attempts that began with saved progress
	movedJobs     = "jobs moved at a save"          // attempts that saved and then handed their job back
	crashesReset  = "counts of crashes reset"       // dead jobs whose crash count a new saved value had reset
	crashesKept   = "counts of crashes kept"        // dead jobs whose crash count is above 0
	endedWaits    = "ended waits"                   // jobs that went on after their wait
	repeatedWaits = "repeated waits"                // waits for a signal that the job was already waiting for
	racingSignals = "signals before the wait began" // came after the handler looked, but before the job was delayed
	wakingSignals = "signals that woke a job"
	lateSignals   = "signals after the timeout"

	// Events of flows.
	flowsEnded     = "ended flows"              // flows that ended, and of which Redis lost no writes
	flowsInLoss    = "flows during lost writes" // flows that ended, and of which Redis may have lost writes
	flowsCancelled = "cancelled flows"
	addedJobs      = "added jobs" // jobs that a handler added to its flow
	inputsRead     = "inputs"     // results of earlier steps that a handler read
	jobsRedone     = "jobs of retried flows"
	idsReserved    = "reserved ids" // missing jobs of cancelled flows, whose ids were blocked
)

// Coverages lists the names of all events that a scenario can require, in the order of a report.
var Coverages = []string{
	struck, KillsMidJob, sweeperKills, stopsMidJob, stopsBeyond, Refused, outcomes, reclaimed, lostReplies, lateCopies,
	redisRestarts, redisOutages, partitions, promotions, Retries, deadJobs, sweepers, jobs, failovers, Rollbacks, fullRedis, twins,
	cancels, removals, revivals, pauses, limits, fullQueues, keyRefusals, replacements, expiries, firedTicks, OldRuns,
	workerKills, expiredLeases, lostLeases, elsewhere, failingNodes, onceCut, orphansDone, orphansExpired,
	fullStarts, fullElections, relayedRows, machines.Backups, evidence.RepairedJobs,
	heldAhead, givenBack, killsAhead, stopsAhead, freezesAhead, limitsAhead, takenAhead,
	groupsFull, ratesUsed, groupHolds, headsAgain, groupsBlocked,
	flowsEnded, flowsInLoss, flowsCancelled, addedJobs, inputsRead, jobsRedone, idsReserved,
	saves, refusedSaves, resumedJobs, movedJobs, crashesReset, crashesKept, endedWaits, repeatedWaits, racingSignals, wakingSignals, lateSignals,
	evidence.MovedJobs, evidence.KilledBeforeArrival, evidence.KilledAfterArrival, evidence.EditedRuns, evidence.EditedPayloads, evidence.MovedOnlyAttempts,
	evidence.FollowedOutputs, evidence.RestartedOutputs, evidence.FollowersOfNewNode,
	evidence.MinutesWithOutput, evidence.MinutesWithCalls, evidence.MinutesWithLines, evidence.MinutesWithMoves, evidence.MinutesWithLags,
	evidence.CronTicks, evidence.RunsInOutage, evidence.SkippedTicks, evidence.UnfinishedRuns, evidence.ReportedTicks, evidence.CronAllClears,
	evidence.StalledQueues, evidence.FailingKinds, evidence.LongRefusals, evidence.GapsOfSchedule,
	evidence.CancelOfMissingJob, evidence.RemovalBeforeStep, evidence.EndDuringLostLooks, evidence.CancelOnDeadNode, evidence.LateResult,
}

// Names of the measures, which are the keys of Verdict.Measures.
//
// The recovery measures are the time from the kill of a node until the last of its jobs ran again. They
// cover the kills after which Redis was up and worker slots were free. If there is no such kill, they
// are the time until the jobs were back in their queues, for the kills with Redis up.
//
// The lateness measures are the time from the due time of a delayed job until its claim, by Redis's clock.
// They cover the jobs that found a free slot. They leave out queues that have groups or were paused or
// limited, and waits during a fault of Redis or the network.
const (
	MeasureLost       = "lost" // accepted jobs that are missing, also those within Run.Loss
	RecoveryP50       = "recovery_p50_ms"
	RecoveryP95       = "recovery_p95_ms"
	RecoveryMax       = "recovery_max_ms"
	LateP50           = "late_p50_ms"
	LateP99           = "late_p99_ms"
	LateMax           = "late_max_ms"
	MeasureDuplicates = "duplicates"              // jobs with a Duplicate, explained or not
	MeasureReclaimed  = "reclaimed"               // jobs taken from dead sessions
	SpentGraceful     = "attempts_spent_graceful" // jobs that a node did not hand back after SIGTERM
	Unexplained       = "condemned_unexplained"   // sessions declared dead that no fault explains
	StaleRefused      = "stale_refused"           // late results that were refused
	SettledAgain      = "settled_again"           // results refused as repeats: the first counted, but its reply was lost
	PausePromotion    = "pause_promotion_ms"      // the longest time that a due job was not promoted
	Throughput        = "throughput"              // ended jobs a second, from the first enqueue to the last end
	SettleTime        = "settle_ms"               // from the end of the last fault until all jobs had ended
	LossWindow        = "loss_window_ms"          // age of the oldest accepted job that Redis lost, at the time of the loss
	TickStoredP99     = "tick_stored_p99_ms"      // from a tick until its job was stored, by Redis's clock
	TickLateP50       = "tick_late_p50_ms"        // from a tick until its job was claimed
	TickLateP99       = "tick_late_p99_ms"        // likewise
	TickLateMax       = "tick_late_max_ms"        // likewise
	itemsRepeated     = "items_repeated"          // work items done again, in jobs that save after each item

	// Measures of the queues on the healthy shards of a Redis Cluster, during the fault of another shard.
	OthersPause     = "other_shards_pause_ms"  // the longest time in which one of these queues started no job
	OthersCancelled = "other_shards_cancelled" // handlers that their node cancelled for a lost session

	// Measures of groups. Only periods with free worker slots count.
	GroupIdle     = "group_idle_max_ms"     // the longest time in which a group left a job waiting that could start
	GroupRecovery = "group_recovery_max_ms" // from a kill until the affected groups had started every job they could
)
