// Package compat keeps the promise of the Go API: what a program could name in
// any release, it can name in this one, with the same type. Each release has a file.
package compat

//lint:file-ignore SA1019 deprecated names are part of the promise

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"iter"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	redis "github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos"
	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/chaos/scenario"
	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/api"
	"github.com/kelpiehq/kelpie/node/command"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
	"github.com/kelpiehq/kelpie/sweeper"
)

// Every exported symbol, field and method of release f86a954. Remove none.

const _ queue.Condemned = queue.Absent
const _ queue.State = queue.Active
const _ queue.Condemned = queue.Alive

var _ queue.Backoff
var _ = func(x *queue.Backoff, v queue.Growth) queue.Growth { x.Growth = v; return x.Growth }
var _ = func(x *queue.Backoff, v time.Duration) time.Duration { x.Base = v; return x.Base }
var _ = func(x *queue.Backoff, v time.Duration) time.Duration { x.Max = v; return x.Max }
var _ func(*queue.Backoff, int) time.Duration = (*queue.Backoff).Delay
var _ func(*queue.Backoff) string = (*queue.Backoff).String
var _ queue.Beat
var _ = func(x *queue.Beat, v string) string { x.Session = v; return x.Session }
var _ = func(x *queue.Beat, v bool) bool { x.All = v; return x.All }
var _ = func(x *queue.Beat, v []byte) []byte { x.Info = v; return x.Info }
var _ = func(x *queue.Beat, v bool) bool { x.Bye = v; return x.Bye }
var _ = func(x *queue.Beat, v bool) bool { x.Drained = v; return x.Drained }
var _ queue.Beats
var _ = func(x *queue.Beats, v bool) bool { x.Known = v; return x.Known }
var _ = func(x *queue.Beats, v string) string { x.Lock = v; return x.Lock }
var _ = func(x *queue.Beats, v string) string { x.Holder = v; return x.Holder }
var _ = func(x *queue.Beats, v int64) int64 { x.Pulse = v; return x.Pulse }
var _ = func(x *queue.Beats, v map[string]int64) map[string]int64 { x.All = v; return x.All }
var _ = func(x *queue.Beats, v bool) bool { x.Drain = v; return x.Drain }
var _ = func(x *queue.Beats, v time.Time) time.Time { x.At = v; return x.At }

const _ queue.State = queue.Cancelled

var _ func(err error) string = queue.Cause

const _ queue.Verdict = queue.Ceased

var _ func(id string) error = queue.CheckID
var _ func(what string, name string) error = queue.CheckName
var _ func(address string) error = queue.CheckURL
var _ queue.Claim
var _ = func(x *queue.Claim, v queue.Info) queue.Info { x.Info = v; return x.Info }
var _ func(*queue.Claim) error = (*queue.Claim).Broken
var _ func(*queue.Claim, string, error, error) *queue.Settlement = (*queue.Claim).Judge
var _ func(*queue.Claim, string, error) *queue.Settlement = (*queue.Claim).JudgeOverrun
var _ func(*queue.Claim) *queue.Settlement = (*queue.Claim).Released
var _ func(*queue.Claim, context.Context, queue.Handler, func(error)) = (*queue.Claim).Run
var _ func(*queue.Claim, string, error) *queue.Settlement = (*queue.Claim).Settle
var _ func(*queue.Claim) int = (*queue.Claim).Stalls
var _ func(*queue.Claim) string = (*queue.Claim).Token
var _ func(*queue.Claim) *queue.Settlement = (*queue.Claim).Unserved
var _ queue.Client
var _ func(*queue.Client, context.Context, string, int64) (queue.Repaired, error) = (*queue.Client).Audit
var _ func(*queue.Client, context.Context, []string, time.Duration) (string, error) = (*queue.Client).AwaitPoke
var _ func(*queue.Client, context.Context, []string, time.Duration) (string, error) = (*queue.Client).AwaitWake
var _ func(*queue.Client, context.Context, []string) ([]int64, error) = (*queue.Client).Backlogs
var _ func(*queue.Client, context.Context, queue.Beat) (queue.Beats, error) = (*queue.Client).Beat
var _ func(*queue.Client, context.Context, string, string) (queue.State, error) = (*queue.Client).Cancel
var _ func(*queue.Client, context.Context, string, queue.State, queue.Filter) iter.Seq2[queue.Progress, error] = (*queue.Client).CancelAll
var _ func(*queue.Client, context.Context) error = (*queue.Client).CheckFormat
var _ func(*queue.Client, context.Context) error = (*queue.Client).CheckRights
var _ func(*queue.Client) error = (*queue.Client).Close
var _ func(*queue.Client, context.Context, string, int64) (queue.Condemned, error) = (*queue.Client).Condemn
var _ func(*queue.Client, context.Context, string, queue.State, queue.Filter) (int64, error) = (*queue.Client).Count
var _ func(*queue.Client, context.Context, ...string) ([]queue.QueueInfo, error) = (*queue.Client).Describe
var _ func(*queue.Client, context.Context, ...string) error = (*queue.Client).DrainNodes
var _ func(*queue.Client, context.Context, queue.Request) (string, error) = (*queue.Client).Enqueue
var _ func(*queue.Client, context.Context, iter.Seq[queue.Request]) iter.Seq2[int, queue.Result] = (*queue.Client).EnqueueAll
var _ func(*queue.Client, context.Context, []queue.Request) []queue.Result = (*queue.Client).EnqueueMany
var _ func(*queue.Client, context.Context, string) (queue.Record, error) = (*queue.Client).Find
var _ func(*queue.Client, context.Context, []byte) ([]byte, error) = (*queue.Client).GossipKey
var _ func(*queue.Client, context.Context, string, string) iter.Seq2[string, error] = (*queue.Client).HeldBy
var _ func(*queue.Client, context.Context, []string) []queue.Holders = (*queue.Client).Holders
var _ func(*queue.Client, context.Context, ...string) ([][]string, error) = (*queue.Client).Homes
var _ func(*queue.Client, context.Context) (map[string]string, error) = (*queue.Client).Info
var _ func(*queue.Client, context.Context, string, string) (queue.Record, error) = (*queue.Client).Job
var _ func(*queue.Client, context.Context, string, queue.State) iter.Seq2[queue.Record, error] = (*queue.Client).Jobs
var _ func(*queue.Client, context.Context, string, bool) error = (*queue.Client).KeepLog
var _ func(*queue.Client, string, string) string = (*queue.Client).Key
var _ func(*queue.Client, context.Context, string, []string) (known []string) = (*queue.Client).Knowing
var _ func(*queue.Client, context.Context, string) (int64, bool, error) = (*queue.Client).LastBeat
var _ func(*queue.Client, context.Context, string, int) error = (*queue.Client).Limit
var _ func(*queue.Client, context.Context, []string) []queue.Due = (*queue.Client).NextDue
var _ func(*queue.Client, context.Context) ([]queue.NodeInfo, error) = (*queue.Client).Nodes
var _ func(*queue.Client, context.Context) (time.Time, error) = (*queue.Client).Now
var _ func(*queue.Client, context.Context, string) error = (*queue.Client).Pause
var _ func(*queue.Client) string = (*queue.Client).Prefix
var _ func(*queue.Client, context.Context, string, int64) (queue.Promoted, error) = (*queue.Client).Promote
var _ func(*queue.Client, context.Context, string, ...queue.State) iter.Seq2[queue.Progress, error] = (*queue.Client).Purge
var _ func(*queue.Client, context.Context, string) (queue.QueueInfo, error) = (*queue.Client).Queue
var _ func(*queue.Client, context.Context) ([]string, error) = (*queue.Client).QueueNames
var _ func(*queue.Client, context.Context) ([]queue.QueueInfo, error) = (*queue.Client).Queues
var _ func(*queue.Client, context.Context, string, int64) (int64, error) = (*queue.Client).Raise
var _ func(*queue.Client, context.Context, string, int64, int) ([]queue.LogEntry, error) = (*queue.Client).ReadLog
var _ func(*queue.Client, context.Context, string, int64, string, string, []string) (queue.Reclaimed, error) = (*queue.Client).Reclaim
var _ func(*queue.Client, context.Context, ...string) error = (*queue.Client).Register
var _ func(*queue.Client, context.Context, string, string, bool) (queue.State, error) = (*queue.Client).Remove
var _ func(*queue.Client, context.Context, string, queue.State, queue.Filter, bool) iter.Seq2[queue.Progress, error] = (*queue.Client).RemoveAll
var _ func(*queue.Client, context.Context, string) error = (*queue.Client).RemoveQueue
var _ func(*queue.Client, context.Context, string, string, time.Duration, time.Time) (time.Time, error) = (*queue.Client).Reschedule
var _ func(*queue.Client, context.Context, string) error = (*queue.Client).Resume
var _ func(*queue.Client, context.Context, ...string) error = (*queue.Client).ResumeNodes
var _ func(*queue.Client, context.Context, string, []string) []queue.Result = (*queue.Client).Revive
var _ func(*queue.Client, context.Context, string, queue.Filter) iter.Seq2[queue.Progress, error] = (*queue.Client).ReviveAll
var _ func(*queue.Client, context.Context) (queues []string, condemned map[string]int64, err error) = (*queue.Client).Roster
var _ func(*queue.Client, context.Context) (queue.Server, error) = (*queue.Client).Server
var _ func(*queue.Client, string) (*queue.Session, error) = (*queue.Client).Session
var _ func(*queue.Client, context.Context) (live map[string]int64, condemned map[string]int64, err error) = (*queue.Client).Sessions
var _ func(*queue.Client, context.Context, []string) []queue.Soundness = (*queue.Client).Sound
var _ func(*queue.Client) string = (*queue.Client).SweeperKey
var _ func(*queue.Client, context.Context, string, int64, queue.TrimCursor) (queue.Trimmed, error) = (*queue.Client).Trim
var _ func(*queue.Client, context.Context, []string, int64, []queue.TrimCursor) ([]queue.Trimmed, []error) = (*queue.Client).TrimMany
var _ func() []string = queue.Commands

const _ queue.State = queue.Completed

var _ queue.Condemned
var _ func(address string, tune ...func(*redis.Options)) (*redis.Client, error) = queue.Connect

const _ queue.Growth = queue.Constant
const _ queue.State = queue.Dead
const _ = queue.DefaultMaxAttempts
const _ = queue.DefaultMaxPayload
const _ = queue.DefaultPriority
const _ = queue.DefaultQueue
const _ time.Duration = queue.DefaultTimeout

var _ func(name string, defaults ...queue.JobOptions) queue.Kind[int] = queue.Define[int]

const _ queue.State = queue.Delayed

var _ func(err error) error = queue.Discard

const _ queue.Condemned = queue.Done

var _ queue.Due
var _ = func(x *queue.Due, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.Due, v time.Duration) time.Duration { x.In = v; return x.In }
var _ = func(x *queue.Due, v error) error { x.Err = v; return x.Err }
var _ func(address string) (network string, addrs []string, err error) = queue.Endpoints
var _ error = queue.ErrBadInput
var _ error = queue.ErrBusy
var _ error = queue.ErrCancelled
var _ error = queue.ErrClosed
var _ error = queue.ErrCluster
var _ error = queue.ErrExists
var _ error = queue.ErrFormat
var _ error = queue.ErrFull
var _ error = queue.ErrGone
var _ error = queue.ErrLockLost
var _ error = queue.ErrNoJob
var _ error = queue.ErrNoQueue
var _ error = queue.ErrOvertaken
var _ error = queue.ErrReadOnly
var _ error = queue.ErrRefused
var _ error = queue.ErrSessionLost
var _ error = queue.ErrShutdown
var _ error = queue.ErrStale
var _ error = queue.ErrTimeout
var _ error = queue.ErrTooLarge
var _ error = queue.ErrUnconfirmed
var _ error = queue.ErrUnknown
var _ error = queue.ErrUnreachable
var _ error = queue.ErrWrongState
var _ error = queue.ErrWrongType
var _ queue.Exchange
var _ = func(x *queue.Exchange, v []*queue.Settlement) []*queue.Settlement { x.Settle = v; return x.Settle }
var _ = func(x *queue.Exchange, v int) int { x.Want = v; return x.Want }
var _ = func(x *queue.Exchange, v bool) bool { x.Risky = v; return x.Risky }
var _ = func(x *queue.Exchange, v bool) bool { x.Bye = v; return x.Bye }
var _ = func(x *queue.Exchange, v int) int { x.Bytes = v; return x.Bytes }
var _ = func(x *queue.Exchange, v map[string]int) map[string]int { x.Kinds = v; return x.Kinds }
var _ queue.Exchanged
var _ = func(x *queue.Exchanged, v []queue.Verdict) []queue.Verdict { x.Verdicts = v; return x.Verdicts }
var _ = func(x *queue.Exchanged, v []*queue.Claim) []*queue.Claim { x.Claims = v; return x.Claims }
var _ = func(x *queue.Exchanged, v bool) bool { x.Gone = v; return x.Gone }
var _ = func(x *queue.Exchanged, v bool) bool { x.Paused = v; return x.Paused }
var _ = func(x *queue.Exchanged, v []string) []string { x.Cancel = v; return x.Cancel }
var _ = func(x *queue.Exchanged, v int) int { x.Backlog = v; return x.Backlog }
var _ = func(x *queue.Exchanged, v time.Duration) time.Duration { x.Next = v; return x.Next }
var _ = func(x *queue.Exchanged, v []string) []string { x.Passed = v; return x.Passed }
var _ = func(x *queue.Exchanged, v time.Time) time.Time { x.At = v; return x.At }

const _ queue.Growth = queue.Exponential

var _ queue.Failure
var _ = func(x *queue.Failure, v int) int { x.Attempt = v; return x.Attempt }
var _ = func(x *queue.Failure, v time.Time) time.Time { x.At = v; return x.At }
var _ = func(x *queue.Failure, v string) string { x.Node = v; return x.Node }
var _ = func(x *queue.Failure, v string) string { x.Reason = v; return x.Reason }
var _ = func(x *queue.Failure, v string) string { x.Error = v; return x.Error }
var _ queue.FencedError
var _ = func(x *queue.FencedError, v int64) int64 { x.Seen = v; return x.Seen }
var _ func(*queue.FencedError) string = (*queue.FencedError).Error
var _ queue.Filter
var _ = func(x *queue.Filter, v []string) []string { x.Kinds = v; return x.Kinds }
var _ = func(x *queue.Filter, v []string) []string { x.Reasons = v; return x.Reasons }
var _ = func(x *queue.Filter, v string) string { x.Error = v; return x.Error }
var _ = func(x *queue.Filter, v time.Time) time.Time { x.Since = v; return x.Since }
var _ = func(x *queue.Filter, v time.Time) time.Time { x.Until = v; return x.Until }
var _ = func(x *queue.Filter, v []string) []string { x.IDs = v; return x.IDs }
var _ = func(x *queue.Filter, v int) int { x.Limit = v; return x.Limit }
var _ func(*queue.Filter, *queue.Record) bool = (*queue.Filter).Fits
var _ func(all []*queue.Settlement) int = queue.Fit
var _ queue.Growth
var _ queue.Handler
var _ queue.Holders
var _ = func(x *queue.Holders, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.Holders, v []string) []string { x.Sessions = v; return x.Sessions }
var _ = func(x *queue.Holders, v error) error { x.Err = v; return x.Err }
var _ queue.Info
var _ = func(x *queue.Info, v string) string { x.ID = v; return x.ID }
var _ = func(x *queue.Info, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.Info, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.Info, v int) int { x.Attempt = v; return x.Attempt }
var _ = func(x *queue.Info, v int) int { x.MaxAttempts = v; return x.MaxAttempts }
var _ = func(x *queue.Info, v int64) int64 { x.Fence = v; return x.Fence }
var _ = func(x *queue.Info, v int) int { x.Priority = v; return x.Priority }
var _ = func(x *queue.Info, v time.Time) time.Time { x.EnqueuedAt = v; return x.EnqueuedAt }
var _ = func(x *queue.Info, v time.Time) time.Time { x.DueAt = v; return x.DueAt }
var _ = func(x *queue.Info, v time.Duration) time.Duration { x.Timeout = v; return x.Timeout }
var _ = func(x *queue.Info, v []byte) []byte { x.Payload = v; return x.Payload }
var _ func(err error) bool = queue.IsUnknown
var _ queue.Job[int]
var _ = func(x *queue.Job[int], v queue.Info) queue.Info { x.Info = v; return x.Info }
var _ = func(x *queue.Job[int], v int) int { x.In = v; return x.In }
var _ queue.JobOptions
var _ = func(x *queue.JobOptions, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.JobOptions, v string) string { x.ID = v; return x.ID }
var _ = func(x *queue.JobOptions, v time.Duration) time.Duration { x.Delay = v; return x.Delay }
var _ = func(x *queue.JobOptions, v time.Time) time.Time { x.At = v; return x.At }
var _ = func(x *queue.JobOptions, v *int) *int { x.Priority = v; return x.Priority }
var _ = func(x *queue.JobOptions, v int) int { x.MaxAttempts = v; return x.MaxAttempts }
var _ = func(x *queue.JobOptions, v queue.Backoff) queue.Backoff { x.Backoff = v; return x.Backoff }
var _ = func(x *queue.JobOptions, v time.Duration) time.Duration { x.Timeout = v; return x.Timeout }
var _ = func(x *queue.JobOptions, v time.Duration) time.Duration { x.Retention = v; return x.Retention }
var _ = func(x *queue.JobOptions, v int) int { x.WaitReplicas = v; return x.WaitReplicas }
var _ queue.Kind[int]
var _ func(*queue.Kind[int], []byte) (in int, err error) = (*queue.Kind[int]).Decode
var _ func(*queue.Kind[int], context.Context, *queue.Client, int, ...queue.JobOptions) (string, error) = (*queue.Kind[int]).Enqueue
var _ func(*queue.Kind[int], context.Context, *queue.Client, iter.Seq[int], ...queue.JobOptions) iter.Seq2[int, queue.Result] = (*queue.Kind[int]).EnqueueAll
var _ func(*queue.Kind[int], context.Context, *queue.Client, []int, ...queue.JobOptions) []queue.Result = (*queue.Kind[int]).EnqueueMany
var _ func(*queue.Kind[int], func(context.Context, *queue.Job[int]) error) queue.Handler = (*queue.Kind[int]).Handler
var _ func(*queue.Kind[int]) string = (*queue.Kind[int]).Name
var _ func(*queue.Kind[int], int, ...queue.JobOptions) (queue.Request, error) = (*queue.Kind[int]).Request
var _ queue.LogEntry
var _ = func(x *queue.LogEntry, v int64) int64 { x.Index = v; return x.Index }
var _ = func(x *queue.LogEntry, v time.Time) time.Time { x.At = v; return x.At }
var _ = func(x *queue.LogEntry, v string) string { x.Script = v; return x.Script }
var _ = func(x *queue.LogEntry, v string) string { x.Who = v; return x.Who }
var _ = func(x *queue.LogEntry, v int64) int64 { x.Turn = v; return x.Turn }
var _ = func(x *queue.LogEntry, v int64) int64 { x.Epoch = v; return x.Epoch }
var _ = func(x *queue.LogEntry, v []queue.LogMove) []queue.LogMove { x.Moves = v; return x.Moves }
var _ = func(x *queue.LogEntry, v string) string { x.Raw = v; return x.Raw }
var _ queue.LogMove
var _ = func(x *queue.LogMove, v string) string { x.What = v; return x.What }
var _ = func(x *queue.LogMove, v string) string { x.ID = v; return x.ID }
var _ = func(x *queue.LogMove, v queue.State) queue.State { x.From = v; return x.From }
var _ = func(x *queue.LogMove, v queue.State) queue.State { x.To = v; return x.To }
var _ = func(x *queue.LogMove, v int64) int64 { x.Fence = v; return x.Fence }
var _ = func(x *queue.LogMove, v string) string { x.Session = v; return x.Session }
var _ = func(x *queue.LogMove, v int64) int64 { x.Shown = v; return x.Shown }
var _ = func(x *queue.LogMove, v string) string { x.Verb = v; return x.Verb }
var _ = func(x *queue.LogMove, v bool) bool { x.Again = v; return x.Again }
var _ = func(x *queue.LogMove, v int64) int64 { x.Due = v; return x.Due }
var _ = func(x *queue.LogMove, v int64) int64 { x.Until = v; return x.Until }
var _ = func(x *queue.LogMove, v int) int { x.Spent = v; return x.Spent }
var _ = func(x *queue.LogMove, v int) int { x.Max = v; return x.Max }

const _ = queue.MaxDead

var _ time.Time = queue.MaxDue

const _ = queue.MaxLimit
const _ = queue.MaxMaxAttempts
const _ = queue.MaxSettle
const _ = queue.MinVersion

var _ func(rdb redis.UniversalClient, o queue.Options) (*queue.Client, error) = queue.New
var _ queue.NodeInfo
var _ = func(x *queue.NodeInfo, v string) string { x.Name = v; return x.Name }
var _ = func(x *queue.NodeInfo, v string) string { x.Session = v; return x.Session }
var _ = func(x *queue.NodeInfo, v string) string { x.Version = v; return x.Version }
var _ = func(x *queue.NodeInfo, v string) string { x.Gossip = v; return x.Gossip }
var _ = func(x *queue.NodeInfo, v string) string { x.HTTP = v; return x.HTTP }
var _ = func(x *queue.NodeInfo, v map[string]int) map[string]int { x.Queues = v; return x.Queues }
var _ = func(x *queue.NodeInfo, v []string) []string { x.Kinds = v; return x.Kinds }
var _ = func(x *queue.NodeInfo, v int) int { x.Workers = v; return x.Workers }
var _ = func(x *queue.NodeInfo, v int) int { x.Active = v; return x.Active }
var _ = func(x *queue.NodeInfo, v bool) bool { x.Draining = v; return x.Draining }
var _ = func(x *queue.NodeInfo, v time.Time) time.Time { x.Since = v; return x.Since }
var _ = func(x *queue.NodeInfo, v []string) []string { x.Members = v; return x.Members }
var _ = func(x *queue.NodeInfo, v int) int { x.More = v; return x.More }
var _ = func(x *queue.NodeInfo, v bool) bool { x.Sweeper = v; return x.Sweeper }
var _ = func(x *queue.NodeInfo, v int64) int64 { x.Epoch = v; return x.Epoch }
var _ = func(x *queue.NodeInfo, v time.Time) time.Time { x.Heartbeat = v; return x.Heartbeat }
var _ = func(x *queue.NodeInfo, v time.Duration) time.Duration { x.HeartbeatAge = v; return x.HeartbeatAge }
var _ func(*queue.NodeInfo) int = (*queue.NodeInfo).Sees
var _ func(session string) string = queue.NodeName
var _ queue.OpError
var _ = func(x *queue.OpError, v string) string { x.Op = v; return x.Op }
var _ = func(x *queue.OpError, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.OpError, v string) string { x.Job = v; return x.Job }
var _ = func(x *queue.OpError, v error) error { x.Err = v; return x.Err }
var _ func(*queue.OpError) string = (*queue.OpError).Error
var _ func(*queue.OpError) error = (*queue.OpError).Unwrap
var _ queue.Options
var _ = func(x *queue.Options, v string) string { x.Prefix = v; return x.Prefix }
var _ = func(x *queue.Options, v int) int { x.MaxPayload = v; return x.MaxPayload }
var _ = func(x *queue.Options, v time.Duration) time.Duration { x.Patience = v; return x.Patience }

const _ time.Duration = queue.Overrun

var _ queue.PanicError
var _ = func(x *queue.PanicError, v any) any { x.Value = v; return x.Value }
var _ = func(x *queue.PanicError, v []byte) []byte { x.Stack = v; return x.Stack }
var _ func(*queue.PanicError) (s string) = (*queue.PanicError).Error
var _ func(address string) (*redis.Options, error) = queue.ParseURL
var _ func(p int) *int = queue.Priority
var _ queue.Progress
var _ = func(x *queue.Progress, v int64) int64 { x.Looked = v; return x.Looked }
var _ = func(x *queue.Progress, v int64) int64 { x.Done = v; return x.Done }
var _ = func(x *queue.Progress, v int64) int64 { x.Skipped = v; return x.Skipped }
var _ = func(x *queue.Progress, v []string) []string { x.IDs = v; return x.IDs }
var _ = func(x *queue.Progress, v []queue.Result) []queue.Result { x.Failed = v; return x.Failed }

const _ = queue.PromoteBatch

var _ queue.Promoted
var _ = func(x *queue.Promoted, v int) int { x.Moved = v; return x.Moved }
var _ = func(x *queue.Promoted, v time.Duration) time.Duration { x.Next = v; return x.Next }

const _ queue.Growth = queue.Quadratic

var _ queue.QueueInfo
var _ = func(x *queue.QueueInfo, v string) string { x.Name = v; return x.Name }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Waiting = v; return x.Waiting }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Delayed = v; return x.Delayed }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Active = v; return x.Active }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Dead = v; return x.Dead }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Completed = v; return x.Completed }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Cancelled = v; return x.Cancelled }
var _ = func(x *queue.QueueInfo, v bool) bool { x.Paused = v; return x.Paused }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Limit = v; return x.Limit }
var _ = func(x *queue.QueueInfo, v time.Duration) time.Duration { x.OldestWaiting = v; return x.OldestWaiting }
var _ = func(x *queue.QueueInfo, v time.Duration) time.Duration { x.NextDue = v; return x.NextDue }
var _ = func(x *queue.QueueInfo, v queue.Totals) queue.Totals { x.Totals = v; return x.Totals }

const _ = queue.ReasonFailed
const _ = queue.ReasonPanic
const _ = queue.ReasonRefused
const _ = queue.ReasonStalled
const _ = queue.ReasonTimeout
const _ = queue.ReasonUndecodable

var _ []string = queue.Reasons

const _ = queue.ReclaimBatch

var _ queue.Reclaimed
var _ = func(x *queue.Reclaimed, v int) int { x.Waiting = v; return x.Waiting }
var _ = func(x *queue.Reclaimed, v int) int { x.Delayed = v; return x.Delayed }
var _ = func(x *queue.Reclaimed, v int) int { x.Dead = v; return x.Dead }
var _ = func(x *queue.Reclaimed, v int) int { x.Cancelled = v; return x.Cancelled }
var _ = func(x *queue.Reclaimed, v []string) []string { x.DeadIDs = v; return x.DeadIDs }
var _ func(*queue.Reclaimed) int = (*queue.Reclaimed).Jobs
var _ queue.Record
var _ = func(x *queue.Record, v string) string { x.ID = v; return x.ID }
var _ = func(x *queue.Record, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.Record, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.Record, v queue.State) queue.State { x.State = v; return x.State }
var _ = func(x *queue.Record, v int) int { x.Attempts = v; return x.Attempts }
var _ = func(x *queue.Record, v int) int { x.Failures = v; return x.Failures }
var _ = func(x *queue.Record, v int) int { x.Stalls = v; return x.Stalls }
var _ = func(x *queue.Record, v int) int { x.MaxAttempts = v; return x.MaxAttempts }
var _ = func(x *queue.Record, v int) int { x.Priority = v; return x.Priority }
var _ = func(x *queue.Record, v time.Time) time.Time { x.EnqueuedAt = v; return x.EnqueuedAt }
var _ = func(x *queue.Record, v time.Time) time.Time { x.DueAt = v; return x.DueAt }
var _ = func(x *queue.Record, v time.Time) time.Time { x.FinishedAt = v; return x.FinishedAt }
var _ = func(x *queue.Record, v time.Duration) time.Duration { x.Timeout = v; return x.Timeout }
var _ = func(x *queue.Record, v time.Duration) time.Duration { x.Retention = v; return x.Retention }
var _ = func(x *queue.Record, v queue.Backoff) queue.Backoff { x.Backoff = v; return x.Backoff }
var _ = func(x *queue.Record, v []byte) []byte { x.Payload = v; return x.Payload }
var _ = func(x *queue.Record, v int) int { x.PayloadSize = v; return x.PayloadSize }
var _ = func(x *queue.Record, v bool) bool { x.Forgotten = v; return x.Forgotten }
var _ = func(x *queue.Record, v []queue.Failure) []queue.Failure { x.Errors = v; return x.Errors }
var _ = func(x *queue.Record, v int) int { x.ErrorCount = v; return x.ErrorCount }
var _ = func(x *queue.Record, v string) string { x.Holder = v; return x.Holder }
var _ = func(x *queue.Record, v int64) int64 { x.Fence = v; return x.Fence }
var _ = func(x *queue.Record, v string) string { x.Broken = v; return x.Broken }
var _ queue.Repaired
var _ = func(x *queue.Repaired, v int) int { x.Orphans = v; return x.Orphans }
var _ = func(x *queue.Repaired, v int) int { x.Strays = v; return x.Strays }
var _ queue.Request
var _ = func(x *queue.Request, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.Request, v []byte) []byte { x.Payload = v; return x.Payload }
var _ = func(x *queue.Request, v queue.JobOptions) queue.JobOptions { x.JobOptions = v; return x.JobOptions }
var _ queue.Result
var _ = func(x *queue.Result, v string) string { x.ID = v; return x.ID }
var _ = func(x *queue.Result, v error) error { x.Err = v; return x.Err }
var _ func(d time.Duration, err error) error = queue.RetryAfter
var _ func(d time.Duration, err error) error = queue.RetryIn

const _ = queue.ReviveBatch

var _ func() map[string]string = queue.Scripts
var _ queue.Server
var _ = func(x *queue.Server, v string) string { x.Engine = v; return x.Engine }
var _ = func(x *queue.Server, v string) string { x.Version = v; return x.Version }
var _ = func(x *queue.Server, v string) string { x.Role = v; return x.Role }
var _ = func(x *queue.Server, v bool) bool { x.Cluster = v; return x.Cluster }
var _ = func(x *queue.Server, v bool) bool { x.AOF = v; return x.AOF }
var _ = func(x *queue.Server, v string) string { x.Fsync = v; return x.Fsync }
var _ = func(x *queue.Server, v bool) bool { x.RDB = v; return x.RDB }
var _ = func(x *queue.Server, v string) string { x.Eviction = v; return x.Eviction }
var _ = func(x *queue.Server, v int64) int64 { x.MaxBytes = v; return x.MaxBytes }
var _ = func(x *queue.Server, v int) int { x.Replicas = v; return x.Replicas }
var _ = func(x *queue.Server, v string) string { x.Replay = v; return x.Replay }
var _ func(*queue.Server) bool = (*queue.Server).Embedded
var _ func(*queue.Server) bool = (*queue.Server).Evicts
var _ func(*queue.Server) bool = (*queue.Server).Forgets
var _ func(*queue.Server) string = (*queue.Server).Name
var _ func(*queue.Server) string = (*queue.Server).String
var _ func(*queue.Server) bool = (*queue.Server).TooOld
var _ func(*queue.Server) []string = (*queue.Server).Warnings
var _ queue.Session
var _ func(*queue.Session, context.Context, string, queue.Exchange) (*queue.Exchanged, error) = (*queue.Session).Exchange
var _ func(*queue.Session, context.Context, string, string, string) (*queue.Settlement, error) = (*queue.Session).HandBack
var _ func(*queue.Session, context.Context, string) (map[string]string, error) = (*queue.Session).Held
var _ func(*queue.Session) string = (*queue.Session).ID
var _ func(*queue.Session, context.Context, string, []*queue.Claim) ([]bool, error) = (*queue.Session).Lookup
var _ func(*queue.Session, context.Context, *queue.Client, string, queue.Exchange, time.Duration) (*queue.Exchanged, error) = (*queue.Session).Poll

const _ queue.Verdict = queue.Settled

var _ queue.Settlement
var _ = func(x *queue.Settlement, v queue.Verb) queue.Verb { x.Verb = v; return x.Verb }
var _ = func(x *queue.Settlement, v time.Duration) time.Duration { x.Delay = v; return x.Delay }
var _ = func(x *queue.Settlement, v error) error { x.Err = v; return x.Err }
var _ func(*queue.Settlement) = (*queue.Settlement).Again
var _ func(*queue.Settlement) *queue.Claim = (*queue.Settlement).Claim
var _ func(d time.Duration) error = queue.Snooze
var _ queue.Soundness
var _ = func(x *queue.Soundness, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.Soundness, v bool) bool { x.Sound = v; return x.Sound }
var _ = func(x *queue.Soundness, v error) error { x.Err = v; return x.Err }

const _ queue.Verdict = queue.Stale

var _ queue.State
var _ []queue.State = queue.States
var _ queue.Totals
var _ = func(x *queue.Totals, v int64) int64 { x.Enqueued = v; return x.Enqueued }
var _ = func(x *queue.Totals, v int64) int64 { x.Completed = v; return x.Completed }
var _ = func(x *queue.Totals, v int64) int64 { x.Failed = v; return x.Failed }
var _ = func(x *queue.Totals, v int64) int64 { x.Retried = v; return x.Retried }
var _ = func(x *queue.Totals, v int64) int64 { x.Stalled = v; return x.Stalled }
var _ = func(x *queue.Totals, v int64) int64 { x.Dead = v; return x.Dead }
var _ = func(x *queue.Totals, v int64) int64 { x.Cancelled = v; return x.Cancelled }
var _ = func(x *queue.Totals, v int64) int64 { x.Stale = v; return x.Stale }
var _ = func(x *queue.Totals, v int64) int64 { x.Promoted = v; return x.Promoted }
var _ = func(x *queue.Totals, v int64) int64 { x.Revived = v; return x.Revived }
var _ = func(x *queue.Totals, v int64) int64 { x.Dropped = v; return x.Dropped }
var _ = func(x *queue.Totals, v int64) int64 { x.Orphans = v; return x.Orphans }
var _ = func(x *queue.Totals, v int64) int64 { x.Strays = v; return x.Strays }
var _ = func(x *queue.Totals, v int64) int64 { x.Claimed = v; return x.Claimed }
var _ = func(x *queue.Totals, v int64) int64 { x.Removed = v; return x.Removed }
var _ queue.TrimCursor
var _ queue.Trimmed
var _ = func(x *queue.Trimmed, v int) int { x.Forgotten = v; return x.Forgotten }
var _ = func(x *queue.Trimmed, v []string) []string { x.Dropped = v; return x.Dropped }
var _ = func(x *queue.Trimmed, v int) int { x.Excess = v; return x.Excess }
var _ = func(x *queue.Trimmed, v int) int { x.Swept = v; return x.Swept }
var _ = func(x *queue.Trimmed, v queue.TrimCursor) queue.TrimCursor { x.Next = v; return x.Next }
var _ func(err error) error = queue.Undecodable
var _ queue.Verb
var _ func(*queue.Verb) string = (*queue.Verb).String

const _ queue.Verb = queue.VerbComplete
const _ queue.Verb = queue.VerbDead
const _ queue.Verb = queue.VerbRelease
const _ queue.Verb = queue.VerbRetry
const _ queue.Verb = queue.VerbSnooze
const _ queue.Verb = queue.VerbUnserved

var _ queue.Verdict

const _ queue.State = queue.Waiting

var _ func(t testing.TB, s *queuetest.Space, kinds ...queuetest.Handled) []queuetest.Outcome = queuetest.Drain
var _ func(least time.Duration, most time.Duration) queuetest.Match = queuetest.DueBetween
var _ func(d time.Duration) queuetest.Match = queuetest.DueIn
var _ queuetest.Enqueued[int]
var _ = func(x *queuetest.Enqueued[int], v queue.Record) queue.Record { x.Record = v; return x.Record }
var _ = func(x *queuetest.Enqueued[int], v int) int { x.In = v; return x.In }
var _ queuetest.Handled
var _ func(id string) queuetest.Match = queuetest.ID
var _ func(v any) queuetest.Match = queuetest.Input
var _ func(what string, holds func(int) bool) queuetest.Match = queuetest.InputThat[int]
var _ queuetest.Match
var _ func(t testing.TB, o ...queuetest.Options) *queuetest.Space = queuetest.New
var _ func(kind queue.Kind[int], h func(context.Context, *queue.Job[int]) error) queuetest.Handled = queuetest.On[int]
var _ queuetest.Options
var _ = func(x *queuetest.Options, v func() time.Time) func() time.Time { x.Now = v; return x.Now }
var _ queuetest.Outcome
var _ = func(x *queuetest.Outcome, v queue.Info) queue.Info { x.Info = v; return x.Info }
var _ = func(x *queuetest.Outcome, v queue.Verb) queue.Verb { x.Ended = v; return x.Ended }
var _ = func(x *queuetest.Outcome, v queue.State) queue.State { x.State = v; return x.State }
var _ = func(x *queuetest.Outcome, v time.Duration) time.Duration { x.Delay = v; return x.Delay }
var _ = func(x *queuetest.Outcome, v error) error { x.Err = v; return x.Err }
var _ func(*queuetest.Outcome) string = (*queuetest.Outcome).String
var _ func(p int) queuetest.Match = queuetest.Priority
var _ func(name string) queuetest.Match = queuetest.Queue
var _ func(t testing.TB, s *queuetest.Space, kind queue.Kind[int], match ...queuetest.Match) queuetest.Enqueued[int] = queuetest.RequireEnqueued[int]
var _ func(t testing.TB, s *queuetest.Space, kind queue.Kind[int], match ...queuetest.Match) = queuetest.RequireNotEnqueued[int]
var _ queuetest.Space
var _ func(*queuetest.Space, time.Duration) = (*queuetest.Space).Advance
var _ func(*queuetest.Space) *queue.Client = (*queuetest.Space).Client
var _ func(*queuetest.Space, queue.Options) *queue.Client = (*queuetest.Space).NewClient
var _ func(*queuetest.Space) time.Time = (*queuetest.Space).Now
var _ func(*queuetest.Space) *redis.Client = (*queuetest.Space).Redis
var _ func(s queue.State) queuetest.Match = queuetest.State
var _ func(n int) queuetest.Match = queuetest.Times
var _ func(t testing.TB, s *queuetest.Space, kind queue.Kind[int], h func(context.Context, *queue.Job[int]) error) queuetest.Outcome = queuetest.Work[int]

const _ cluster.Evidence = cluster.Accepted
const _ cluster.Trouble = cluster.AddressClash
const _ cluster.State = cluster.Alive

var _ func(s string) error = cluster.CheckKey
var _ cluster.Cluster
var _ func(*cluster.Cluster) string = (*cluster.Cluster).Addr
var _ func(*cluster.Cluster, string) bool = (*cluster.Cluster).Dead
var _ func(*cluster.Cluster) <-chan struct{} = (*cluster.Cluster).Events
var _ func(*cluster.Cluster) cluster.Health = (*cluster.Cluster).Health
var _ func(*cluster.Cluster, string, string) = (*cluster.Cluster).Meet
var _ func(*cluster.Cluster, string) (cluster.Member, bool) = (*cluster.Cluster).Member
var _ func(*cluster.Cluster) []cluster.Member = (*cluster.Cluster).Members
var _ func(*cluster.Cluster) string = (*cluster.Cluster).Name
var _ func(*cluster.Cluster, context.Context, string) bool = (*cluster.Cluster).Reaches
var _ func(*cluster.Cluster) <-chan struct{} = (*cluster.Cluster).Ready
var _ func(*cluster.Cluster, []byte, []byte) error = (*cluster.Cluster).ReplaceKey
var _ func(*cluster.Cluster, context.Context) error = (*cluster.Cluster).Run
var _ func(*cluster.Cluster, string, []byte) error = (*cluster.Cluster).Send
var _ func(*cluster.Cluster, [][]byte) error = (*cluster.Cluster).SetKeys
var _ func(*cluster.Cluster, cluster.Meta) = (*cluster.Cluster).Update
var _ func(*cluster.Cluster, context.Context, string, string) cluster.Evidence = (*cluster.Cluster).Witness
var _ cluster.Config
var _ = func(x *cluster.Config, v string) string { x.Name = v; return x.Name }
var _ = func(x *cluster.Config, v string) string { x.Label = v; return x.Label }
var _ = func(x *cluster.Config, v string) string { x.Bind = v; return x.Bind }
var _ = func(x *cluster.Config, v string) string { x.Advertise = v; return x.Advertise }
var _ = func(x *cluster.Config, v cluster.Preset) cluster.Preset { x.Preset = v; return x.Preset }
var _ = func(x *cluster.Config, v []string) []string { x.Seeds = v; return x.Seeds }
var _ = func(x *cluster.Config, v func(ctx context.Context) ([]string, error)) func(ctx context.Context) ([]string, error) {
	x.Peers = v
	return x.Peers
}
var _ = func(x *cluster.Config, v [][]byte) [][]byte { x.Keys = v; return x.Keys }
var _ = func(x *cluster.Config, v cluster.Meta) cluster.Meta { x.Meta = v; return x.Meta }
var _ = func(x *cluster.Config, v zerolog.Logger) zerolog.Logger { x.Log = v; return x.Log }
var _ = func(x *cluster.Config, v func(from string, msg []byte)) func(from string, msg []byte) {
	x.OnMessage = v
	return x.OnMessage
}
var _ = func(x *cluster.Config, v func(ctx context.Context, network string, addr string) (net.Conn, error)) func(ctx context.Context, network string, addr string) (net.Conn, error) {
	x.Dial = v
	return x.Dial
}
var _ = func(x *cluster.Config, v func(memberlist.NodeAwareTransport) memberlist.NodeAwareTransport) func(memberlist.NodeAwareTransport) memberlist.NodeAwareTransport {
	x.Wrap = v
	return x.Wrap
}
var _ cluster.ConfigError
var _ = func(x *cluster.ConfigError, v []cluster.Fault) []cluster.Fault { x.Faults = v; return x.Faults }
var _ func(*cluster.ConfigError) string = (*cluster.ConfigError).Error

const _ cluster.State = cluster.Dead
const _ = cluster.DefaultPort

var _ cluster.Evidence
var _ func(*cluster.Evidence, bool) bool = (*cluster.Evidence).Enough

const _ cluster.Preset = cluster.Fast

var _ cluster.Fault
var _ = func(x *cluster.Fault, v string) string { x.Field = v; return x.Field }
var _ = func(x *cluster.Fault, v string) string { x.Value = v; return x.Value }
var _ = func(x *cluster.Fault, v string) string { x.Rule = v; return x.Rule }
var _ func(*cluster.Fault) string = (*cluster.Fault).String
var _ func(key []byte) string = cluster.Fingerprint

const _ cluster.Trouble = cluster.ForeignCluster

var _ cluster.Health
var _ = func(x *cluster.Health, v int) int { x.Score = v; return x.Score }
var _ = func(x *cluster.Health, v int) int { x.Members = v; return x.Members }
var _ = func(x *cluster.Health, v int) int { x.Lost = v; return x.Lost }
var _ = func(x *cluster.Health, v int64) int64 { x.Suspicions = v; return x.Suspicions }
var _ = func(x *cluster.Health, v bool) bool { x.Isolated = v; return x.Isolated }
var _ = func(x *cluster.Health, v map[cluster.Trouble]int64) map[cluster.Trouble]int64 {
	x.Warnings = v
	return x.Warnings
}
var _ func(name string) (string, error) = cluster.InterfaceAddr
var _ func() string = cluster.Interfaces

const _ cluster.Trouble = cluster.Isolated
const _ cluster.Preset = cluster.LAN
const _ cluster.State = cluster.Left

var _ func(ctx context.Context, network string, addr string) (string, error) = cluster.LocalAddr
var _ cluster.Member
var _ = func(x *cluster.Member, v string) string { x.Name = v; return x.Name }
var _ = func(x *cluster.Member, v string) string { x.Node = v; return x.Node }
var _ = func(x *cluster.Member, v string) string { x.Addr = v; return x.Addr }
var _ = func(x *cluster.Member, v cluster.Meta) cluster.Meta { x.Meta = v; return x.Meta }
var _ = func(x *cluster.Member, v cluster.State) cluster.State { x.State = v; return x.State }
var _ = func(x *cluster.Member, v time.Time) time.Time { x.Since = v; return x.Since }
var _ = func(x *cluster.Member, v bool) bool { x.Self = v; return x.Self }
var _ cluster.Meta
var _ = func(x *cluster.Meta, v string) string { x.Session = v; return x.Session }
var _ = func(x *cluster.Meta, v string) string { x.Version = v; return x.Version }
var _ = func(x *cluster.Meta, v string) string { x.HTTP = v; return x.HTTP }
var _ = func(x *cluster.Meta, v bool) bool { x.Draining = v; return x.Draining }
var _ = func(x *cluster.Meta, v bool) bool { x.RedisOK = v; return x.RedisOK }

const _ cluster.Trouble = cluster.NameClash

var _ func(cfg cluster.Config) (*cluster.Cluster, error) = cluster.New
var _ func() []byte = cluster.NewKey

const _ cluster.Evidence = cluster.NoAnswer

var _ func(s string) ([]byte, error) = cluster.ParseKey
var _ func(ctx context.Context, addr string, label string) error = cluster.PingTCP
var _ func(ctx context.Context, addr string, label string, keys [][]byte) error = cluster.PingUDP
var _ cluster.Preset

const _ cluster.Evidence = cluster.Refused
const _ cluster.Trouble = cluster.Starved

var _ cluster.State

const _ cluster.Trouble = cluster.Suspected
const _ cluster.Trouble = cluster.TCPBlocked

var _ cluster.Trouble
var _ func() []cluster.Trouble = cluster.Troubles

const _ cluster.Trouble = cluster.UDPBlocked
const _ cluster.Evidence = cluster.Unfit
const _ cluster.Trouble = cluster.Unreached
const _ cluster.Preset = cluster.WAN
const _ cluster.Trouble = cluster.WrongKey

var _ lock.Duty
var _ error = lock.ErrChanged
var _ error = lock.ErrLost
var _ error = lock.ErrResigned

const _ lock.Reason = lock.Expired
const _ lock.Reason = lock.Fault

var _ lock.Found
var _ = func(x *lock.Found, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *lock.Found, v time.Duration) time.Duration { x.TTL = v; return x.TTL }
var _ = func(x *lock.Found, v string) string { x.Value = v; return x.Value }
var _ func(*lock.Found, time.Duration) string = (*lock.Found).Blocks

const _ lock.Reason = lock.Hung

var _ lock.Lock
var _ func(*lock.Lock) = (*lock.Lock).Nudge
var _ func(*lock.Lock, context.Context, lock.Duty) error = (*lock.Lock).Run
var _ func(*lock.Lock) lock.Stats = (*lock.Lock).Stats
var _ func(ctx context.Context, rdb redis.Scripter, key string) (lock.Found, error) = lock.Look

const _ lock.Reason = lock.Lost

var _ func(rdb redis.Scripter, o lock.Options) (*lock.Lock, error) = lock.New
var _ lock.Options
var _ = func(x *lock.Options, v string) string { x.Key = v; return x.Key }
var _ = func(x *lock.Options, v string) string { x.Session = v; return x.Session }
var _ = func(x *lock.Options, v time.Duration) time.Duration { x.TTL = v; return x.TTL }
var _ = func(x *lock.Options, v time.Duration) time.Duration { x.Refresh = v; return x.Refresh }
var _ = func(x *lock.Options, v time.Duration) time.Duration { x.Attempt = v; return x.Attempt }
var _ = func(x *lock.Options, v time.Duration) time.Duration { x.Retry = v; return x.Retry }
var _ = func(x *lock.Options, v func() bool) func() bool { x.Alive = v; return x.Alive }
var _ = func(x *lock.Options, v func() bool) func() bool { x.Held = v; return x.Held }
var _ = func(x *lock.Options, v zerolog.Logger) zerolog.Logger { x.Log = v; return x.Log }
var _ lock.Reason
var _ []lock.Reason = lock.Reasons
var _ func(ctx context.Context, rdb redis.Scripter, key string, f lock.Found) error = lock.Remove

const _ lock.Reason = lock.Resigned

var _ func(value string) (session string, ok bool) = lock.SessionOf
var _ lock.Stats
var _ = func(x *lock.Stats, v bool) bool { x.Holding = v; return x.Holding }
var _ = func(x *lock.Stats, v int64) int64 { x.Epoch = v; return x.Epoch }
var _ = func(x *lock.Stats, v time.Duration) time.Duration { x.Age = v; return x.Age }
var _ = func(x *lock.Stats, v int64) int64 { x.Obtained = v; return x.Obtained }
var _ = func(x *lock.Stats, v map[lock.Reason]int64) map[lock.Reason]int64 { x.Ended = v; return x.Ended }
var _ = func(x *lock.Stats, v int64) int64 { x.RefreshFailed = v; return x.RefreshFailed }
var _ = func(x *lock.Stats, v string) string { x.Blocked = v; return x.Blocked }

const _ lock.Reason = lock.Stopped

var _ lock.Tenure
var _ func(*lock.Tenure) (lock.Reason, error) = (*lock.Tenure).Ended
var _ func(*lock.Tenure) int64 = (*lock.Tenure).Epoch
var _ func(*lock.Tenure, error) = (*lock.Tenure).Resign
var _ func(*lock.Tenure, int64) = (*lock.Tenure).SetEpoch
var _ func(*lock.Tenure) bool = (*lock.Tenure).Valid
var _ func(*lock.Tenure) string = (*lock.Tenure).Value
var _ func(address string, s api.Source) (*api.Server, error) = api.Listen
var _ api.Server
var _ func(*api.Server) string = (*api.Server).Addr
var _ func(*api.Server, func(error)) (stop func()) = (*api.Server).Serve
var _ api.Source
var _ = func(x *api.Source, v func() error) func() error { x.Ready = v; return x.Ready }
var _ = func(x *api.Source, v prometheus.Gatherer) prometheus.Gatherer { x.Metrics = v; return x.Metrics }
var _ func(o sweeper.Options) (*sweeper.Sweeper, error) = sweeper.New
var _ func() *sweeper.Watch = sweeper.NewWatch
var _ sweeper.Options
var _ = func(x *sweeper.Options, v *queue.Client) *queue.Client { x.Space = v; return x.Space }
var _ = func(x *sweeper.Options, v *queue.Client) *queue.Client { x.Poke = v; return x.Poke }
var _ = func(x *sweeper.Options, v *lock.Lock) *lock.Lock { x.Lock = v; return x.Lock }
var _ = func(x *sweeper.Options, v string) string { x.Session = v; return x.Session }
var _ = func(x *sweeper.Options, v *sweeper.Watch) *sweeper.Watch { x.Watch = v; return x.Watch }
var _ = func(x *sweeper.Options, v sweeper.Witness) sweeper.Witness { x.Witness = v; return x.Witness }
var _ = func(x *sweeper.Options, v time.Duration) time.Duration { x.Silence = v; return x.Silence }
var _ = func(x *sweeper.Options, v time.Duration) time.Duration { x.Lease = v; return x.Lease }
var _ = func(x *sweeper.Options, v func() string) func() string { x.Held = v; return x.Held }
var _ = func(x *sweeper.Options, v zerolog.Logger) zerolog.Logger { x.Log = v; return x.Log }
var _ sweeper.Stats
var _ = func(x *sweeper.Stats, v bool) bool { x.Sweeping = v; return x.Sweeping }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Epoch = v; return x.Epoch }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Tenures = v; return x.Tenures }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Fenced = v; return x.Fenced }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Promoted = v; return x.Promoted }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Condemned = v; return x.Condemned }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Reclaimed = v; return x.Reclaimed }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Forgotten = v; return x.Forgotten }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Dropped = v; return x.Dropped }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Orphans = v; return x.Orphans }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Strays = v; return x.Strays }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Errors = v; return x.Errors }
var _ = func(x *sweeper.Stats, v string) string { x.Failing = v; return x.Failing }
var _ = func(x *sweeper.Stats, v time.Time) time.Time { x.LastSweep = v; return x.LastSweep }
var _ sweeper.Sweeper
var _ func(*sweeper.Sweeper) bool = (*sweeper.Sweeper).Alive
var _ func(*sweeper.Sweeper, context.Context) error = (*sweeper.Sweeper).Run
var _ func(*sweeper.Sweeper) sweeper.Stats = (*sweeper.Sweeper).Stats
var _ sweeper.Watch
var _ func(*sweeper.Watch, string) (int64, bool) = (*sweeper.Watch).Beat
var _ func(*sweeper.Watch) <-chan struct{} = (*sweeper.Watch).Changed
var _ func(*sweeper.Watch, time.Duration) = (*sweeper.Watch).Every
var _ func(*sweeper.Watch, string, time.Time) bool = (*sweeper.Watch).Fresh
var _ func(*sweeper.Watch, string, time.Time) time.Duration = (*sweeper.Watch).Missing
var _ func(*sweeper.Watch, time.Time, time.Time, map[string]int64) = (*sweeper.Watch).See
var _ func(*sweeper.Watch) []string = (*sweeper.Watch).Sessions
var _ func(*sweeper.Watch, string, time.Time) time.Duration = (*sweeper.Watch).Silent
var _ func(*sweeper.Watch, time.Time) bool = (*sweeper.Watch).Suspicious
var _ sweeper.Witness
var _ sweeper.Witness = (interface {
	Testify(ctx context.Context, session string) bool
})(nil)
var _ interface {
	Testify(ctx context.Context, session string) bool
} = (sweeper.Witness)(nil)
var _ func(key string) error = node.CheckGossipKey
var _ node.Config
var _ = func(x *node.Config, v string) string { x.Redis = v; return x.Redis }
var _ = func(x *node.Config, v string) string { x.Prefix = v; return x.Prefix }
var _ = func(x *node.Config, v string) string { x.Name = v; return x.Name }
var _ = func(x *node.Config, v string) string { x.Instance = v; return x.Instance }
var _ = func(x *node.Config, v []node.Queue) []node.Queue { x.Queues = v; return x.Queues }
var _ = func(x *node.Config, v bool) bool { x.Strict = v; return x.Strict }
var _ = func(x *node.Config, v int) int { x.Workers = v; return x.Workers }
var _ = func(x *node.Config, v map[string]int) map[string]int { x.KindMax = v; return x.KindMax }
var _ = func(x *node.Config, v string) string { x.Gossip = v; return x.Gossip }
var _ = func(x *node.Config, v string) string { x.Advertise = v; return x.Advertise }
var _ = func(x *node.Config, v []string) []string { x.GossipKeys = v; return x.GossipKeys }
var _ = func(x *node.Config, v string) string { x.GossipKeyFile = v; return x.GossipKeyFile }
var _ = func(x *node.Config, v []string) []string { x.Join = v; return x.Join }
var _ = func(x *node.Config, v string) string { x.Preset = v; return x.Preset }
var _ = func(x *node.Config, v string) string { x.Links = v; return x.Links }
var _ = func(x *node.Config, v string) string { x.Stuck = v; return x.Stuck }
var _ = func(x *node.Config, v string) string { x.HTTP = v; return x.HTTP }
var _ = func(x *node.Config, v string) string { x.StateDir = v; return x.StateDir }
var _ = func(x *node.Config, v time.Duration) time.Duration { x.Heartbeat = v; return x.Heartbeat }
var _ = func(x *node.Config, v time.Duration) time.Duration { x.Silence = v; return x.Silence }
var _ = func(x *node.Config, v time.Duration) time.Duration { x.Lease = v; return x.Lease }
var _ = func(x *node.Config, v time.Duration) time.Duration { x.DrainTimeout = v; return x.DrainTimeout }
var _ = func(x *node.Config, v bool) bool { x.AllowEviction = v; return x.AllowEviction }
var _ = func(x *node.Config, v string) string { x.Version = v; return x.Version }
var _ = func(x *node.Config, v zerolog.Logger) zerolog.Logger { x.Log = v; return x.Log }
var _ = func(x *node.Config, v <-chan struct{}) <-chan struct{} { x.Abort = v; return x.Abort }
var _ func(*node.Config) error = (*node.Config).Check
var _ func(*node.Config, context.Context, ...string) (bind string, advertise string, err error) = (*node.Config).GossipAddresses
var _ func(*node.Config, context.Context, *queue.Client) (keys [][]byte, err error) = (*node.Config).LookAtGossipKeys
var _ func(*node.Config) node.Settings = (*node.Config).Settings
var _ func(*node.Config) time.Duration = (*node.Config).StopTimeout
var _ node.ConfigError
var _ = func(x *node.ConfigError, v []node.Fault) []node.Fault { x.Faults = v; return x.Faults }
var _ func(*node.ConfigError) string = (*node.ConfigError).Error
var _ func(*node.ConfigError) error = (*node.ConfigError).Unwrap

const _ node.Stage = node.Draining

var _ error = node.ErrAborted
var _ error = node.ErrConfig
var _ node.Fault
var _ = func(x *node.Fault, v []string) []string { x.Fields = v; return x.Fields }
var _ = func(x *node.Fault, v string) string { x.Text = v; return x.Text }
var _ node.HandBackError
var _ = func(x *node.HandBackError, v []node.Unreturned) []node.Unreturned { x.Jobs = v; return x.Jobs }
var _ = func(x *node.HandBackError, v []string) []string { x.Unknown = v; return x.Unknown }
var _ func(*node.HandBackError) string = (*node.HandBackError).Error
var _ func(n *node.Node, kind queue.Kind[int], h func(context.Context, *queue.Job[int]) error) = node.Handle[int]
var _ func(c node.Config) (*node.Node, error) = node.New
var _ node.Node
var _ func(*node.Node) error = (*node.Node).Check
var _ func(*node.Node, node.Settings) error = (*node.Node).Reload
var _ func(*node.Node, context.Context) (err error) = (*node.Node).Run
var _ func(*node.Node) node.Status = (*node.Node).Status
var _ node.Queue
var _ = func(x *node.Queue, v string) string { x.Name = v; return x.Name }
var _ = func(x *node.Queue, v int) int { x.Weight = v; return x.Weight }
var _ = func(x *node.Queue, v int) int { x.Max = v; return x.Max }
var _ node.Settings
var _ = func(x *node.Settings, v int) int { x.Workers = v; return x.Workers }
var _ = func(x *node.Settings, v []node.Queue) []node.Queue { x.Queues = v; return x.Queues }
var _ = func(x *node.Settings, v map[string]int) map[string]int { x.KindMax = v; return x.KindMax }
var _ = func(x *node.Settings, v []string) []string { x.GossipKeys = v; return x.GossipKeys }
var _ node.Stage

const _ node.Stage = node.Starting

var _ node.Status
var _ = func(x *node.Status, v node.Stage) node.Stage { x.Stage = v; return x.Stage }
var _ = func(x *node.Status, v int) int { x.Active = v; return x.Active }
var _ = func(x *node.Status, v int) int { x.Workers = v; return x.Workers }
var _ = func(x *node.Status, v bool) bool { x.Sweeper = v; return x.Sweeper }
var _ = func(x *node.Status, v int64) int64 { x.Epoch = v; return x.Epoch }
var _ = func(x *node.Status, v error) error { x.Trouble = v; return x.Trouble }
var _ = func(x *node.Status, v string) string { x.Stuck = v; return x.Stuck }

const _ node.Stage = node.Stopping

var _ node.Unreturned
var _ = func(x *node.Unreturned, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *node.Unreturned, v string) string { x.ID = v; return x.ID }
var _ = func(x *node.Unreturned, v bool) bool { x.Ended = v; return x.Ended }

const _ node.Stage = node.Waiting
const _ node.Stage = node.Working

var _ command.Handler
var _ func(*command.Handler) error = (*command.Handler).Close
var _ func(*command.Handler, context.Context, *queue.Job[[]byte]) error = (*command.Handler).Run
var _ func(name string) queue.Kind[[]byte] = command.Kind
var _ func(o command.Options) (*command.Handler, error) = command.New
var _ command.Options
var _ = func(x *command.Options, v string) string { x.Program = v; return x.Program }
var _ = func(x *command.Options, v []string) []string { x.Args = v; return x.Args }
var _ = func(x *command.Options, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *command.Options, v []string) []string { x.Env = v; return x.Env }
var _ = func(x *command.Options, v time.Duration) time.Duration { x.Grace = v; return x.Grace }
var _ = func(x *command.Options, v zerolog.Logger) zerolog.Logger { x.Log = v; return x.Log }
var _ func(ctx context.Context) = command.Reap
var _ webhook.Handler
var _ func(*webhook.Handler) error = (*webhook.Handler).Close
var _ func(*webhook.Handler, context.Context, *queue.Job[webhook.Request]) error = (*webhook.Handler).Deliver
var _ queue.Kind[webhook.Request] = webhook.Kind
var _ func(o webhook.Options) (*webhook.Handler, error) = webhook.New
var _ webhook.Options
var _ = func(x *webhook.Options, v []netip.Prefix) []netip.Prefix { x.Allow = v; return x.Allow }
var _ = func(x *webhook.Options, v []string) []string { x.Secrets = v; return x.Secrets }
var _ = func(x *webhook.Options, v string) string { x.Version = v; return x.Version }
var _ = func(x *webhook.Options, v zerolog.Logger) zerolog.Logger { x.Log = v; return x.Log }
var _ = func(x *webhook.Options, v time.Duration) time.Duration { x.ConnectTimeout = v; return x.ConnectTimeout }
var _ = func(x *webhook.Options, v time.Duration) time.Duration { x.TLSTimeout = v; return x.TLSTimeout }
var _ = func(x *webhook.Options, v time.Duration) time.Duration { x.HeaderTimeout = v; return x.HeaderTimeout }
var _ = func(x *webhook.Options, v time.Duration) time.Duration { x.MaxRetryAfter = v; return x.MaxRetryAfter }
var _ = func(x *webhook.Options, v int) int { x.PerHost = v; return x.PerHost }
var _ = func(x *webhook.Options, v *x509.CertPool) *x509.CertPool { x.RootCAs = v; return x.RootCAs }
var _ = func(x *webhook.Options, v *net.Resolver) *net.Resolver { x.Resolver = v; return x.Resolver }
var _ webhook.Request
var _ = func(x *webhook.Request, v string) string { x.URL = v; return x.URL }
var _ = func(x *webhook.Request, v string) string { x.Method = v; return x.Method }
var _ = func(x *webhook.Request, v map[string]string) map[string]string { x.Headers = v; return x.Headers }
var _ = func(x *webhook.Request, v json.RawMessage) json.RawMessage { x.Body = v; return x.Body }
var _ = func(x *webhook.Request, v string) string { x.BodyText = v; return x.BodyText }
var _ = func(x *webhook.Request, v []byte) []byte { x.BodyBase64 = v; return x.BodyBase64 }
var _ = func(x *webhook.Request, v int64) int64 { x.TimeoutMS = v; return x.TimeoutMS }
var _ func(*webhook.Request) error = (*webhook.Request).Check
var _ func(*webhook.Request) ([]byte, error) = (*webhook.Request).MarshalJSON
var _ func(*webhook.Request) ([]byte, error) = (*webhook.Request).Payload
var _ func(*webhook.Request, []byte) error = (*webhook.Request).UnmarshalJSON
var _ func(dir string) (*chaos.Result, error) = chaos.Check
var _ chaos.Options
var _ = func(x *chaos.Options, v scenario.Scenario) scenario.Scenario { x.Scenario = v; return x.Scenario }
var _ = func(x *chaos.Options, v scenario.Options) scenario.Options { x.Draw = v; return x.Draw }
var _ = func(x *chaos.Options, v string) string { x.Redis = v; return x.Redis }
var _ = func(x *chaos.Options, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *chaos.Options, v string) string { x.Kelpie = v; return x.Kelpie }
var _ = func(x *chaos.Options, v string) string { x.Skewed = v; return x.Skewed }
var _ = func(x *chaos.Options, v bool) bool { x.Netns = v; return x.Netns }
var _ = func(x *chaos.Options, v string) string { x.Command = v; return x.Command }
var _ = func(x *chaos.Options, v string) string { x.Version = v; return x.Version }
var _ = func(x *chaos.Options, v string) string { x.Commit = v; return x.Commit }
var _ = func(x *chaos.Options, v func(string)) func(string) { x.Tell = v; return x.Tell }
var _ = func(x *chaos.Options, v func(chaos.Progress)) func(chaos.Progress) { x.Show = v; return x.Show }
var _ chaos.Progress
var _ = func(x *chaos.Progress, v string) string { x.Scenario = v; return x.Scenario }
var _ = func(x *chaos.Progress, v uint64) uint64 { x.Seed = v; return x.Seed }
var _ = func(x *chaos.Progress, v string) string { x.Step = v; return x.Step }
var _ = func(x *chaos.Progress, v time.Duration) time.Duration { x.Elapsed = v; return x.Elapsed }
var _ = func(x *chaos.Progress, v time.Duration) time.Duration { x.Duration = v; return x.Duration }
var _ = func(x *chaos.Progress, v int) int { x.Struck = v; return x.Struck }
var _ = func(x *chaos.Progress, v int) int { x.Planned = v; return x.Planned }
var _ = func(x *chaos.Progress, v []string) []string { x.Now = v; return x.Now }
var _ = func(x *chaos.Progress, v int64) int64 { x.Accepted = v; return x.Accepted }
var _ = func(x *chaos.Progress, v int64) int64 { x.Ended = v; return x.Ended }
var _ = func(x *chaos.Progress, v int64) int64 { x.Active = v; return x.Active }
var _ = func(x *chaos.Progress, v string) string { x.Sweeper = v; return x.Sweeper }
var _ chaos.Result
var _ = func(x *chaos.Result, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *chaos.Result, v *history.History) *history.History { x.History = v; return x.History }
var _ = func(x *chaos.Result, v *check.Verdict) *check.Verdict { x.Verdict = v; return x.Verdict }
var _ func(ctx context.Context, o chaos.Options) (*chaos.Result, error) = chaos.Run
var _ func(t *testing.T, f func(t *testing.T, rdb *redis.Client, kind string)) = redistest.Both
var _ func(t testing.TB) *redis.Client = redistest.Client
var _ func(t testing.TB, opts ...redistest.Option) *redistest.Server = redistest.Dedicated
var _ func(m *testing.M, opts ...goleak.Option) = redistest.Main
var _ redistest.Option
var _ func(t testing.TB) string = redistest.Prefix
var _ func(b testing.TB, addr string, calls int) (perSecond float64) = redistest.Reference
var _ redistest.Server
var _ func(*redistest.Server) string = (*redistest.Server).Addr
var _ func(*redistest.Server, testing.TB) *redis.Client = (*redistest.Server).Client
var _ func(*redistest.Server, string, string) = (*redistest.Server).Config
var _ func(*redistest.Server) = (*redistest.Server).Kill
var _ func(*redistest.Server) = (*redistest.Server).Pause
var _ func(*redistest.Server) = (*redistest.Server).Restart
var _ func(*redistest.Server) = (*redistest.Server).Resume
var _ func(*redistest.Server) string = (*redistest.Server).URL
var _ func(*redistest.Server) string = (*redistest.Server).Version
var _ func(t testing.TB) *redistest.Server = redistest.Shared
var _ func(n int) = redistest.SideBySide
var _ func(fsync string) redistest.Option = redistest.WithAOF
var _ func(pairs ...string) redistest.Option = redistest.WithArgs
