package evidence

import "time"

// The scenario cron-outages tests that each tick of a crontab (a time at which an entry is due) either succeeds or
// is reported to the operator. The judge needs two records for that, whose types are defined here: what the
// programs of the crontab really did, and which notifications arrived.

// Events that the scenario can require. They count what happened to the ticks. An all-clear is a notification that
// a problem has ended.
const (
	CronTicks      = "ticks of crontabs"
	RunsInOutage   = "runs of crontabs without Redis"
	SkippedTicks   = "ticks skipped behind a run"
	ReportedTicks  = "ticks covered by a message"
	CronAllClears  = "all-clears about crontabs"
	UnfinishedRuns = "runs of crontabs cut off"
)

// CronHosts are the names of the hosts in that scenario.
var CronHosts = []string{"web1", "web2", "web3"}

// FirstCronTick is the time from the beginning of such a run to its first tick. The run waits until that fits
// the wall clock, so that a plan can aim a fault at a tick.
const FirstCronTick = 10 * time.Second

// Files of that scenario, with a line for each CronTick and each Message.
const (
	CronTicksFile = "cronticks.jsonl"
	MessagesFile  = "messages.jsonl"
)

// CronTick says what became of one tick of a crontab entry, by the records of the entry's own program. Nothing in
// it comes from Kelpie.
type CronTick struct {
	T     int64     `json:"t"` // when the tick was due
	Entry string    `json:"entry"`
	Host  string    `json:"host,omitempty"` // "" for an entry with on=any, which any host may run
	File  string    `json:"file"`           // the name of the entry's crontab
	Runs  []CronRun `json:"runs,omitempty"`

	Period   time.Duration `json:"period"`           // until the entry's next tick
	IsSerial bool          `json:"serial,omitempty"` // the entry has overlap=skip
}

// CronRun is one start of an entry's program. The program records whole seconds, so both times are rounded down.
type CronRun struct {
	Start     int64 `json:"start"`
	End       int64 `json:"end,omitempty"` // 0 if the program still ran at the end of the chaos run
	Succeeded bool  `json:"succeeded,omitempty"`
	IsCutOff  bool  `json:"cut_off,omitempty"` // its host was switched off
	IsOnTime  bool  `json:"on_time,omitempty"` // it has no End, and has not yet run for longer than its entry takes
}

// Message is a notification as its receiver got it. docs/reference/notifications.md describes the fields.
type Message struct {
	T     int64  `json:"t"`
	Event string `json:"event"` // "appeared", "summary", or "ended" for an all-clear
	Key   string `json:"key"`
	Text  string `json:"text"`
}
