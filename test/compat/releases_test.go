// Package compat keeps the promise of the Go API: what a program could name in any release, it can
// name in this one, with the same type. Its files name every exported symbol, field and method.
// "make release-guard" adds a file for each release. Remove no line.
package compat

//lint:file-ignore SA1019 deprecated names are part of the promise

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"encoding/json"
	"io"
	"iter"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	redis "github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos"
	"github.com/kelpiehq/kelpie/chaos/app"
	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/fault"
	faultcluster "github.com/kelpiehq/kelpie/chaos/fault/cluster"
	"github.com/kelpiehq/kelpie/chaos/fault/proxy"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/hookserver"
	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/chaos/report"
	"github.com/kelpiehq/kelpie/chaos/report/page"
	"github.com/kelpiehq/kelpie/chaos/scenario"
	"github.com/kelpiehq/kelpie/chaos/soak"
	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/cluster/faulty"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/api"
	"github.com/kelpiehq/kelpie/node/command"
	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
	"github.com/kelpiehq/kelpie/queue/outbox"
	"github.com/kelpiehq/kelpie/queue/queuetest"
	"github.com/kelpiehq/kelpie/sweeper"
)

// Release 1.0.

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

// Release 1.3.

var _ func(ctx context.Context, c *queue.Client, id string) (out int, err error) = queue.Await[int]

const _ time.Duration = queue.AwaitRetention

var _ = func(x *queue.Beats, v int) int { x.Sessions = v; return x.Sessions }
var _ = func(x *queue.Beats, v bool) bool { x.Partial = v; return x.Partial }
var _ = func(x *queue.Beats, v bool) bool { x.Forgot = v; return x.Forgot }
var _ func(kind string, lastError string) (code string, text string) = queue.CauseOf
var _ func(s string) error = queue.CheckCause
var _ func(*queue.Claim) bool = (*queue.Claim).IsSuspect
var _ func(*queue.Claim) bool = (*queue.Claim).KeepsResult
var _ func(*queue.Claim, string) = (*queue.Claim).Log
var _ func(*queue.Claim) = (*queue.Claim).MarkReported
var _ func(*queue.Claim) time.Time = (*queue.Claim).Now
var _ func(*queue.Claim, int) int = (*queue.Claim).Places
var _ func(*queue.Claim) string = (*queue.Claim).PreviousSpan
var _ func(*queue.Claim, float64, string) = (*queue.Claim).Progress
var _ func(*queue.Claim, any) (err error) = (*queue.Claim).Result
var _ func(*queue.Claim, []byte) error = (*queue.Claim).SetResult
var _ func(*queue.Claim, string) = (*queue.Claim).SetSpan
var _ func(*queue.Claim) string = (*queue.Claim).Span
var _ func(*queue.Claim) string = (*queue.Claim).Traceparent
var _ func(*queue.Client, context.Context, ...string) ([]int64, error) = (*queue.Client).Bytes
var _ func(*queue.Client, context.Context, queue.Filter, ...string) (queue.DeadGroups, error) = (*queue.Client).DeadGroups
var _ func(*queue.Client, context.Context, string) iter.Seq2[queue.End, error] = (*queue.Client).Ends
var _ func(*queue.Client, context.Context, string, queue.Filter, string, ...queue.State) (jobs []queue.Record, next string, err error) = (*queue.Client).JobPage
var _ func(*queue.Client, context.Context, string) ([]queue.KindInfo, error) = (*queue.Client).Kinds
var _ func(*queue.Client, context.Context) ([]queue.LostNode, error) = (*queue.Client).LostNodes
var _ func(*queue.Client, context.Context, string) error = (*queue.Client).PauseSchedule
var _ func(*queue.Client, context.Context, string) error = (*queue.Client).RemoveSchedule
var _ func(*queue.Client, context.Context, string) error = (*queue.Client).ResumeSchedule
var _ func(*queue.Client, context.Context, string, []string) []queue.Result = (*queue.Client).Retry
var _ func(*queue.Client, context.Context, string, queue.Filter) iter.Seq2[queue.Progress, error] = (*queue.Client).RetryAll
var _ func(*queue.Client, context.Context, string) (id string, err error) = (*queue.Client).RunSchedule
var _ func(*queue.Client, context.Context, string) (queue.ScheduleInfo, error) = (*queue.Client).Schedule
var _ func(*queue.Client, context.Context) ([]queue.ScheduleInfo, error) = (*queue.Client).Schedules
var _ func(*queue.Client, context.Context, queue.Schedule) error = (*queue.Client).SetSchedule
var _ func(*queue.Client, context.Context, string, string) (queue.Record, error) = (*queue.Client).Wait
var _ func(*queue.Client, context.Context, *queue.Record) (queue.Wait, error) = (*queue.Client).WaitsFor
var _ queue.DeadGroup
var _ = func(x *queue.DeadGroup, v string) string { x.Cause = v; return x.Cause }
var _ = func(x *queue.DeadGroup, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.DeadGroup, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.DeadGroup, v string) string { x.Error = v; return x.Error }
var _ = func(x *queue.DeadGroup, v int64) int64 { x.Jobs = v; return x.Jobs }
var _ = func(x *queue.DeadGroup, v time.Time) time.Time { x.First = v; return x.First }
var _ = func(x *queue.DeadGroup, v time.Time) time.Time { x.Last = v; return x.Last }
var _ queue.DeadGroups
var _ = func(x *queue.DeadGroups, v []queue.DeadGroup) []queue.DeadGroup { x.Groups = v; return x.Groups }
var _ = func(x *queue.DeadGroups, v int64) int64 { x.MoreGroups = v; return x.MoreGroups }
var _ = func(x *queue.DeadGroups, v int64) int64 { x.MoreJobs = v; return x.MoreJobs }
var _ queue.Duplicate

const _ queue.Duplicate = queue.DuplicateRefuse
const _ queue.Duplicate = queue.DuplicateReplace
const _ queue.Duplicate = queue.DuplicateUpdate

var _ queue.End
var _ = func(x *queue.End, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.End, v string) string { x.ID = v; return x.ID }
var _ = func(x *queue.End, v time.Time) time.Time { x.At = v; return x.At }
var _ error = queue.ErrDead
var _ error = queue.ErrDuplicate
var _ error = queue.ErrNoSchedule
var _ error = queue.ErrNoTLS
var _ error = queue.ErrWantsTLS
var _ func(text string) string = queue.ErrorLine
var _ = func(x *queue.Exchanged, v bool) bool { x.Limited = v; return x.Limited }
var _ = func(x *queue.Filter, v string) string { x.Cause = v; return x.Cause }
var _ = func(x *queue.Filter, v func(queue string) (since time.Duration, until time.Duration)) func(queue string) (since time.Duration, until time.Duration) {
	x.Shift = v
	return x.Shift
}
var _ queue.Flow
var _ = func(x *queue.Flow, v int64) int64 { x.In = v; return x.In }
var _ = func(x *queue.Flow, v int64) int64 { x.Out = v; return x.Out }
var _ func(*queue.Info) bool = (*queue.Info).KeepsResult
var _ func(*queue.Info, string) = (*queue.Info).Log
var _ func(*queue.Info) time.Time = (*queue.Info).Now
var _ func(*queue.Info, float64, string) = (*queue.Info).Progress
var _ func(*queue.Info, any) (err error) = (*queue.Info).Result
var _ func(*queue.Job[int]) bool = (*queue.Job[int]).KeepsResult
var _ func(*queue.Job[int], string) = (*queue.Job[int]).Log
var _ func(*queue.Job[int]) time.Time = (*queue.Job[int]).Now
var _ func(*queue.Job[int], float64, string) = (*queue.Job[int]).Progress
var _ func(*queue.Job[int], any) (err error) = (*queue.Job[int]).Result
var _ = func(x *queue.JobOptions, v bool) bool { x.Await = v; return x.Await }
var _ = func(x *queue.JobOptions, v time.Duration) time.Duration { x.Expires = v; return x.Expires }
var _ = func(x *queue.JobOptions, v string) string { x.Unique = v; return x.Unique }
var _ = func(x *queue.JobOptions, v time.Duration) time.Duration { x.UniqueFor = v; return x.UniqueFor }
var _ = func(x *queue.JobOptions, v queue.State) queue.State { x.UniqueWhile = v; return x.UniqueWhile }
var _ = func(x *queue.JobOptions, v queue.Duplicate) queue.Duplicate { x.OnDuplicate = v; return x.OnDuplicate }
var _ queue.JobProgress
var _ = func(x *queue.JobProgress, v float64) float64 { x.Percent = v; return x.Percent }
var _ = func(x *queue.JobProgress, v string) string { x.Text = v; return x.Text }
var _ func(*queue.Kind[int], int, ...queue.JobOptions) queue.Request = (*queue.Kind[int]).Must
var _ func(*queue.Kind[int]) string = (*queue.Kind[int]).Queue
var _ queue.KindInfo
var _ = func(x *queue.KindInfo, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.KindInfo, v int64) int64 { x.Jobs = v; return x.Jobs }
var _ = func(x *queue.KindInfo, v float64) float64 { x.Share = v; return x.Share }
var _ = func(x *queue.LogMove, v string) string { x.Key = v; return x.Key }
var _ queue.LostNode
var _ = func(x *queue.LostNode, v string) string { x.Name = v; return x.Name }
var _ = func(x *queue.LostNode, v string) string { x.Session = v; return x.Session }
var _ = func(x *queue.LostNode, v time.Time) time.Time { x.Heartbeat = v; return x.Heartbeat }
var _ = func(x *queue.LostNode, v time.Duration) time.Duration { x.HeartbeatAge = v; return x.HeartbeatAge }

const _ = queue.MaxResult
const _ = queue.MaxSchedulePayload
const _ = queue.MaxSchedules
const _ time.Duration = queue.MaxUniqueFor
const _ = queue.MaxUniqueKey
const _ time.Duration = queue.MissedAfter
const _ queue.MissedPolicy = queue.MissedAll
const _ queue.MissedPolicy = queue.MissedOnce

var _ queue.MissedPolicy

const _ queue.MissedPolicy = queue.MissedSkip

var _ = func(x *queue.NodeInfo, v map[string][]string) map[string][]string { x.Unserved = v; return x.Unserved }
var _ = func(x *queue.NodeInfo, v map[string][]string) map[string][]string { x.Pulled = v; return x.Pulled }
var _ = func(x *queue.NodeInfo, v int) int { x.MinorFormat = v; return x.MinorFormat }
var _ = func(x *queue.NodeInfo, v string) string { x.App = v; return x.App }
var _ = func(x *queue.NodeInfo, v string) string { x.Revision = v; return x.Revision }
var _ = func(x *queue.NodeInfo, v string) string { x.ScheduleSet = v; return x.ScheduleSet }
var _ = func(x *queue.NodeInfo, v int64) int64 { x.HeartbeatMS = v; return x.HeartbeatMS }
var _ = func(x *queue.NodeInfo, v map[string]int) map[string]int { x.QueueMax = v; return x.QueueMax }
var _ = func(x *queue.NodeInfo, v map[string]int) map[string]int { x.KindMax = v; return x.KindMax }
var _ func(*queue.NodeInfo) int = (*queue.NodeInfo).KnownMembers
var _ func(address string, tune ...func(*redis.Options)) (redis.UniversalClient, error) = queue.Open

const _ queue.OverlapPolicy = queue.OverlapAllow

var _ queue.OverlapPolicy

const _ queue.OverlapPolicy = queue.OverlapReplace
const _ queue.OverlapPolicy = queue.OverlapSkip

var _ = func(x *queue.QueueInfo, v time.Time) time.Time { x.PausedAt = v; return x.PausedAt }
var _ = func(x *queue.QueueInfo, v string) string { x.PausedBy = v; return x.PausedBy }
var _ func(*queue.QueueInfo) (time.Duration, bool) = (*queue.QueueInfo).EmptyIn

const _ = queue.ReasonExpired

var _ = func(x *queue.Reclaimed, v bool) bool { x.Known = v; return x.Known }
var _ = func(x *queue.Record, v string) string { x.Unique = v; return x.Unique }
var _ = func(x *queue.Record, v time.Time) time.Time { x.ExpiresAt = v; return x.ExpiresAt }
var _ = func(x *queue.Record, v bool) bool { x.Await = v; return x.Await }
var _ = func(x *queue.Record, v []byte) []byte { x.Result = v; return x.Result }
var _ = func(x *queue.Record, v *queue.JobProgress) *queue.JobProgress { x.Progress = v; return x.Progress }
var _ = func(x *queue.Record, v []string) []string { x.Log = v; return x.Log }
var _ func(*queue.Record) string = (*queue.Record).Node
var _ func(*queue.Record) time.Time = (*queue.Record).StartedAt
var _ = func(x *queue.Result, v bool) bool { x.Replaced = v; return x.Replaced }

const _ = queue.RetryBatch

var _ queue.Schedule
var _ = func(x *queue.Schedule, v string) string { x.Name = v; return x.Name }
var _ = func(x *queue.Schedule, v string) string { x.Cron = v; return x.Cron }
var _ = func(x *queue.Schedule, v string) string { x.Zone = v; return x.Zone }
var _ = func(x *queue.Schedule, v queue.Request) queue.Request { x.Job = v; return x.Job }
var _ = func(x *queue.Schedule, v queue.MissedPolicy) queue.MissedPolicy { x.Missed = v; return x.Missed }
var _ = func(x *queue.Schedule, v queue.OverlapPolicy) queue.OverlapPolicy { x.Overlap = v; return x.Overlap }
var _ func(*queue.Schedule) error = (*queue.Schedule).Check
var _ func(*queue.Schedule, time.Time, int) ([]time.Time, error) = (*queue.Schedule).Next
var _ queue.ScheduleInfo
var _ = func(x *queue.ScheduleInfo, v queue.Schedule) queue.Schedule { x.Schedule = v; return x.Schedule }
var _ = func(x *queue.ScheduleInfo, v string) string { x.App = v; return x.App }
var _ = func(x *queue.ScheduleInfo, v string) string { x.Revision = v; return x.Revision }
var _ = func(x *queue.ScheduleInfo, v bool) bool { x.Paused = v; return x.Paused }
var _ = func(x *queue.ScheduleInfo, v []time.Time) []time.Time { x.Upcoming = v; return x.Upcoming }
var _ = func(x *queue.ScheduleInfo, v time.Duration) time.Duration { x.Overdue = v; return x.Overdue }
var _ = func(x *queue.ScheduleInfo, v int64) int64 { x.MissedTicks = v; return x.MissedTicks }
var _ = func(x *queue.ScheduleInfo, v int64) int64 { x.SkippedTicks = v; return x.SkippedTicks }
var _ = func(x *queue.ScheduleInfo, v []queue.ScheduleRun) []queue.ScheduleRun { x.Runs = v; return x.Runs }
var _ = func(x *queue.ScheduleInfo, v string) string { x.Broken = v; return x.Broken }
var _ func(*queue.ScheduleInfo) error = (*queue.ScheduleInfo).Check
var _ func(*queue.ScheduleInfo, time.Time, int) ([]time.Time, error) = (*queue.ScheduleInfo).Next
var _ queue.ScheduleRun
var _ = func(x *queue.ScheduleRun, v time.Time) time.Time { x.Tick = v; return x.Tick }
var _ = func(x *queue.ScheduleRun, v string) string { x.JobID = v; return x.JobID }
var _ queue.Served
var _ func(*queue.Served, string, string) bool = (*queue.Served).Kind
var _ func(*queue.Served) int = (*queue.Served).Nodes
var _ func(*queue.Served, string) int = (*queue.Served).NodesOf
var _ func(*queue.Served, string) bool = (*queue.Served).Queue
var _ func(*queue.Served, string) []string = (*queue.Served).UnservedKinds
var _ func(nodes []queue.NodeInfo) queue.Served = queue.ServedBy
var _ = func(x *queue.Server, v bool) bool { x.NoConfig = v; return x.NoConfig }
var _ = func(x *queue.Server, v int64) int64 { x.Bytes = v; return x.Bytes }
var _ func(*queue.Server) bool = (*queue.Server).EvictsLock
var _ func(*queue.Server) bool = (*queue.Server).IgnoresReplicas
var _ func(*queue.Server) bool = (*queue.Server).NearlyFull
var _ func(*queue.Settlement) bool = (*queue.Settlement).MayWait
var _ = func(x *queue.Totals, v int64) int64 { x.Expired = v; return x.Expired }
var _ = func(x *queue.Trimmed, v int) int { x.UniqueKeys = v; return x.UniqueKeys }
var _ queue.URLError
var _ = func(x *queue.URLError, v string) string { x.URL = v; return x.URL }
var _ = func(x *queue.URLError, v string) string { x.Reason = v; return x.Reason }
var _ func(*queue.URLError) string = (*queue.URLError).Error
var _ func(*queue.URLError) error = (*queue.URLError).Unwrap
var _ queue.Wait

const _ queue.Wait = queue.WaitsForHandler
const _ queue.Wait = queue.WaitsForLimit
const _ queue.Wait = queue.WaitsForNode
const _ queue.Wait = queue.WaitsForNothing
const _ queue.Wait = queue.WaitsForResume
const _ queue.Wait = queue.WaitsForSuspect
const _ queue.Wait = queue.WaitsForTime
const _ queue.Wait = queue.WaitsForWorker

var _ func(*queuetest.Enqueued[int]) string = (*queuetest.Enqueued[int]).Node
var _ func(*queuetest.Enqueued[int]) time.Time = (*queuetest.Enqueued[int]).StartedAt
var _ = func(x *queuetest.Outcome, v []byte) []byte { x.Result = v; return x.Result }
var _ = func(x *queuetest.Outcome, v *queue.JobProgress) *queue.JobProgress { x.Progress = v; return x.Progress }
var _ = func(x *queuetest.Outcome, v []string) []string { x.Log = v; return x.Log }
var _ func(*queuetest.Outcome) bool = (*queuetest.Outcome).KeepsResult
var _ func(*queuetest.Outcome) time.Time = (*queuetest.Outcome).Now
var _ func(*queuetest.Space, time.Duration) = (*queuetest.Space).Outage
var _ func(key string) queuetest.Match = queuetest.Unique
var _ = func(x *cluster.Config, v func(session string) bool) func(session string) bool {
	x.Beats = v
	return x.Beats
}
var _ func(*cluster.Config) error = (*cluster.Config).Check

const _ = webhook.DefaultMaxAttempts

var _ func(environ []string) (names []string) = webhook.IgnoredProxies
var _ = func(x *webhook.Options, v *slog.Logger) *slog.Logger { x.Logger = v; return x.Logger }
var _ func(s dashboard.Source) http.Handler = dashboard.New
var _ dashboard.Source
var _ = func(x *dashboard.Source, v func() (*queue.Client, error)) func() (*queue.Client, error) {
	x.Client = v
	return x.Client
}
var _ = func(x *dashboard.Source, v context.Context) context.Context { x.Stopping = v; return x.Stopping }
var _ = func(x *dashboard.Source, v func(route string, err error)) func(route string, err error) {
	x.Failed = v
	return x.Failed
}
var _ api.Metrics
var _ func(*api.Metrics) []prometheus.Collector = (*api.Metrics).Collectors
var _ func() *api.Metrics = api.NewMetrics
var _ = func(x *api.Source, v *tls.Config) *tls.Config { x.TLS = v; return x.TLS }
var _ = func(x *api.Source, v *log.Logger) *log.Logger { x.Log = v; return x.Log }
var _ = func(x *api.Source, v []string) []string { x.Origins = v; return x.Origins }
var _ = func(x *api.Source, v func() (*queue.Client, error)) func() (*queue.Client, error) {
	x.Client = v
	return x.Client
}
var _ = func(x *api.Source, v func() bool) func() bool { x.Draining = v; return x.Draining }
var _ = func(x *api.Source, v *api.Metrics) *api.Metrics { x.APIMetrics = v; return x.APIMetrics }
var _ = func(x *api.Source, v func(route string, requestID string, err error)) func(route string, requestID string, err error) {
	x.Failed = v
	return x.Failed
}
var _ func(heartbeat time.Duration) time.Duration = sweeper.PartialInterval
var _ sweeper.ScheduleStats
var _ = func(x *sweeper.ScheduleStats, v int64) int64 { x.Fired = v; return x.Fired }
var _ = func(x *sweeper.ScheduleStats, v int64) int64 { x.Missed = v; return x.Missed }
var _ = func(x *sweeper.ScheduleStats, v int64) int64 { x.Skipped = v; return x.Skipped }
var _ = func(x *sweeper.ScheduleStats, v int64) int64 { x.LastMissed = v; return x.LastMissed }
var _ = func(x *sweeper.ScheduleStats, v int64) int64 { x.Active = v; return x.Active }
var _ = func(x *sweeper.ScheduleStats, v time.Duration) time.Duration { x.Overdue = v; return x.Overdue }
var _ = func(x *sweeper.Stats, v int64) int64 { x.Unserved = v; return x.Unserved }
var _ = func(x *sweeper.Stats, v sweeper.ScheduleStats) sweeper.ScheduleStats {
	x.Schedules = v
	return x.Schedules
}
var _ func(*sweeper.Watch, time.Time) []string = (*sweeper.Watch).FreshSessions
var _ func(path string) error = node.CheckGossipKeyFile
var _ = func(x *node.Config, v string) string { x.App = v; return x.App }
var _ = func(x *node.Config, v string) string { x.Revision = v; return x.Revision }
var _ = func(x *node.Config, v []queue.Schedule) []queue.Schedule { x.Schedules = v; return x.Schedules }
var _ = func(x *node.Config, v string) string { x.HTTPTokens = v; return x.HTTPTokens }
var _ = func(x *node.Config, v bool) bool { x.HTTPOpen = v; return x.HTTPOpen }
var _ = func(x *node.Config, v string) string { x.HTTPCert = v; return x.HTTPCert }
var _ = func(x *node.Config, v string) string { x.HTTPKey = v; return x.HTTPKey }
var _ = func(x *node.Config, v []string) []string { x.HTTPOrigins = v; return x.HTTPOrigins }
var _ = func(x *node.Config, v *slog.Logger) *slog.Logger { x.Logger = v; return x.Logger }
var _ func(*node.Config, context.Context, *queue.Client) ([][]byte, error) = (*node.Config).LookAtGossipKeys
var _ func(*node.Config) (all []node.Fault) = (*node.Config).Warnings

const _ = node.NoWorkers

var _ func(*node.Node) (*queue.Client, error) = (*node.Node).Client
var _ func(*node.Node, context.Context) (faults []error) = (*node.Node).Probe
var _ func(*node.Node, string, string, []queue.Schedule) error = (*node.Node).ReloadSchedules
var _ func(*command.Handler, bool) = (*command.Handler).LogOutput
var _ = func(x *command.Options, v *slog.Logger) *slog.Logger { x.Logger = v; return x.Logger }
var _ = func(x *command.Options, v bool) bool { x.LogOutput = v; return x.LogOutput }
var _ = func(x *chaos.Options, v string) string { x.OldKelpie = v; return x.OldKelpie }
var _ = func(x *chaos.Options, v int) int { x.OldNodes = v; return x.OldNodes }
var _ func(t testing.TB, o redisserver.ClusterOptions) *redisserver.Cluster = redistest.Cluster
var _ func(t testing.TB, what string, done func() bool) = redistest.Eventually
var _ func(t testing.TB, why string) = redistest.NotOnCluster
var _ func() bool = redistest.OnCluster
var _ func(t testing.TB) string = redistest.URL
var _ = func(x *queue.End, v queue.State) queue.State { x.State = v; return x.State }
var _ = func(x *queue.ScheduleRun, v queue.State) queue.State { x.State = v; return x.State }
var _ = func(x *queue.QueueInfo, v queue.Flow) queue.Flow { x.LastMinute = v; return x.LastMinute }
var _ func(*queue.Info) queue.Backoff = (*queue.Info).Backoff

// Release 1.4.

var _ func(*queue.Claim, time.Duration) = (*queue.Claim).HoldGroup
var _ func(*queue.Client, string) queue.Groups = (*queue.Client).Groups
var _ func(*queue.Client, context.Context, string, queue.Rate) error = (*queue.Client).LimitRate
var _ error = queue.ErrNotKept
var _ error = queue.ErrReserved
var _ = func(x *queue.Exchanged, v time.Duration) time.Duration { x.Again = v; return x.Again }
var _ = func(x *queue.Filter, v string) string { x.Group = v; return x.Group }
var _ queue.GroupInfo
var _ = func(x *queue.GroupInfo, v string) string { x.Name = v; return x.Name }
var _ = func(x *queue.GroupInfo, v int64) int64 { x.Waiting = v; return x.Waiting }
var _ = func(x *queue.GroupInfo, v int64) int64 { x.Active = v; return x.Active }
var _ = func(x *queue.GroupInfo, v time.Duration) time.Duration { x.OldestWaiting = v; return x.OldestWaiting }
var _ = func(x *queue.GroupInfo, v time.Time) time.Time { x.Until = v; return x.Until }
var _ = func(x *queue.GroupInfo, v string) string { x.Head = v; return x.Head }
var _ = func(x *queue.GroupInfo, v int) int { x.Limit = v; return x.Limit }
var _ = func(x *queue.GroupInfo, v int) int { x.Weight = v; return x.Weight }
var _ = func(x *queue.GroupInfo, v time.Time) time.Time { x.PausedAt = v; return x.PausedAt }
var _ queue.GroupLimit
var _ = func(x *queue.GroupLimit, v *int) *int { x.Active = v; return x.Active }
var _ = func(x *queue.GroupLimit, v *int) *int { x.Weight = v; return x.Weight }
var _ queue.GroupState
var _ queue.Groups
var _ func(*queue.Groups, context.Context) iter.Seq2[queue.GroupInfo, error] = (*queue.Groups).All
var _ func(*queue.Groups, context.Context, string) (queue.GroupInfo, error) = (*queue.Groups).Get
var _ func(*queue.Groups, context.Context, string, queue.GroupLimit) error = (*queue.Groups).Limit
var _ func(*queue.Groups, context.Context, string) error = (*queue.Groups).Pause
var _ func(*queue.Groups, context.Context, string) error = (*queue.Groups).Reset
var _ func(*queue.Groups, context.Context, string) error = (*queue.Groups).Resume
var _ func(*queue.Groups, context.Context, queue.GroupLimit) error = (*queue.Groups).SetDefault
var _ = func(x *queue.Info, v string) string { x.Group = v; return x.Group }
var _ = func(x *queue.Info, v string) string { x.Flow = v; return x.Flow }
var _ = func(x *queue.Info, v string) string { x.Step = v; return x.Step }
var _ func(*queue.Info, time.Duration) = (*queue.Info).HoldGroup
var _ func(*queue.Job[int], time.Duration) = (*queue.Job[int]).HoldGroup
var _ = func(x *queue.JobOptions, v string) string { x.Group = v; return x.Group }
var _ = func(x *queue.JobOptions, v queue.Order) queue.Order { x.Order = v; return x.Order }
var _ queue.Middleware

const _ = queue.NoGroup

var _ = func(x *queue.NodeInfo, v int) int { x.Leased = v; return x.Leased }
var _ = func(x *queue.NodeInfo, v time.Time) time.Time { x.SchedulesSince = v; return x.SchedulesSince }
var _ = func(x *queue.NodeInfo, v []queue.OutboxInfo) []queue.OutboxInfo { x.Outboxes = v; return x.Outboxes }
var _ queue.Order
var _ queue.OutboxInfo
var _ = func(x *queue.OutboxInfo, v string) string { x.Name = v; return x.Name }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.Pending = v; return x.Pending }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.OldestMS = v; return x.OldestMS }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.Bad = v; return x.Bad }
var _ = func(x *queue.OutboxInfo, v string) string { x.Error = v; return x.Error }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.Relayed = v; return x.Relayed }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.Errors = v; return x.Errors }
var _ = func(x *queue.QueueInfo, v bool) bool { x.Grouped = v; return x.Grouped }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.GroupActive = v; return x.GroupActive }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Throttled = v; return x.Throttled }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.BlockedGroups = v; return x.BlockedGroups }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.PausedGroups = v; return x.PausedGroups }
var _ queue.Rate
var _ = func(x *queue.Rate, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *queue.Rate, v time.Duration) time.Duration { x.Per = v; return x.Per }
var _ = func(x *queue.Rate, v int) int { x.Burst = v; return x.Burst }
var _ func(*queue.Rate) string = (*queue.Rate).String

const _ = queue.ReasonReplaced

var _ = func(x *queue.Record, v string) string { x.Worker = v; return x.Worker }
var _ = func(x *queue.Record, v string) string { x.Group = v; return x.Group }
var _ = func(x *queue.Record, v queue.Order) queue.Order { x.Order = v; return x.Order }
var _ = func(x *queue.Record, v string) string { x.Flow = v; return x.Flow }
var _ = func(x *queue.Record, v string) string { x.Step = v; return x.Step }
var _ = func(x *queue.Record, v string) string { x.LastNode = v; return x.LastNode }
var _ = func(x *queue.Record, v time.Time) time.Time { x.LastStart = v; return x.LastStart }
var _ func(*queue.Request, int) error = (*queue.Request).Check
var _ func(*queue.Request) (queue string, terms string, err error) = (*queue.Request).Terms
var _ = func(x *queue.ScheduleInfo, v bool) bool { x.Stuck = v; return x.Stuck }
var _ = func(x *queue.ScheduleInfo, v queue.ScheduleRun) queue.ScheduleRun { x.Failed = v; return x.Failed }
var _ = func(x *queue.ScheduleRun, v string) string { x.Node = v; return x.Node }
var _ = func(x *queue.ScheduleRun, v time.Duration) time.Duration { x.Duration = v; return x.Duration }

const _ queue.Wait = queue.WaitsForGroup
const _ = history.Answer

var _ func(path string) (*history.Writer, error) = history.Append
var _ history.Bar
var _ = func(x *history.Bar, v string) string { x.Measure = v; return x.Measure }
var _ = func(x *history.Bar, v float64) float64 { x.Most = v; return x.Most }
var _ = func(x *history.Bar, v string) string { x.Why = v; return x.Why }

const _ = history.Begin
const _ = history.Bye
const _ = history.Cancel
const _ = history.CancelFlow
const _ = history.Claim
const _ = history.ClientFile

var _ history.Clock
var _ func(*history.Clock, int64) (t int64, wrong int64, ok bool) = (*history.Clock).Local
var _ func(*history.Clock, int64) (us int64, wrong int64, ok bool) = (*history.Clock).Redis

const _ = history.ClockFile
const _ = history.ClusterLog
const _ = history.Condemn
const _ = history.Configure

var _ func(t queue.Totals) map[string]int64 = history.Counters

const _ = history.Drop
const _ = history.Duplicate
const _ = history.End
const _ = history.Exists
const _ = history.Expedite
const _ = history.Fail

var _ history.Fault
var _ = func(x *history.Fault, v int) int { x.N = v; return x.N }
var _ = func(x *history.Fault, v time.Duration) time.Duration { x.At = v; return x.At }
var _ = func(x *history.Fault, v time.Duration) time.Duration { x.For = v; return x.For }
var _ = func(x *history.Fault, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *history.Fault, v string) string { x.Aim = v; return x.Aim }
var _ = func(x *history.Fault, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *history.Fault, v string) string { x.Script = v; return x.Script }
var _ = func(x *history.Fault, v int) int { x.Nth = v; return x.Nth }
var _ = func(x *history.Fault, v int) int { x.Times = v; return x.Times }
var _ = func(x *history.Fault, v time.Duration) time.Duration { x.Delay = v; return x.Delay }
var _ = func(x *history.Fault, v uint64) uint64 { x.Draw = v; return x.Draw }
var _ history.FaultEvent
var _ = func(x *history.FaultEvent, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.FaultEvent, v string) string { x.Phase = v; return x.Phase }
var _ = func(x *history.FaultEvent, v int) int { x.N = v; return x.N }
var _ = func(x *history.FaultEvent, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *history.FaultEvent, v string) string { x.Aim = v; return x.Aim }
var _ = func(x *history.FaultEvent, v string) string { x.Target = v; return x.Target }
var _ = func(x *history.FaultEvent, v string) string { x.Session = v; return x.Session }
var _ = func(x *history.FaultEvent, v bool) bool { x.Sweeper = v; return x.Sweeper }
var _ = func(x *history.FaultEvent, v int) int { x.PID = v; return x.PID }
var _ = func(x *history.FaultEvent, v []string) []string { x.Held = v; return x.Held }
var _ = func(x *history.FaultEvent, v []string) []string { x.Spared = v; return x.Spared }
var _ = func(x *history.FaultEvent, v string) string { x.Signal = v; return x.Signal }
var _ = func(x *history.FaultEvent, v int) int { x.Count = v; return x.Count }
var _ = func(x *history.FaultEvent, v bool) bool { x.OK = v; return x.OK }
var _ = func(x *history.FaultEvent, v string) string { x.Note = v; return x.Note }

const _ = history.FaultsFile

var _ history.Final
var _ = func(x *history.Final, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.Final, v bool) bool { x.Settled = v; return x.Settled }
var _ = func(x *history.Final, v int64) int64 { x.Waited = v; return x.Waited }
var _ = func(x *history.Final, v map[string]history.QueueFinal) map[string]history.QueueFinal {
	x.Queues = v
	return x.Queues
}
var _ = func(x *history.Final, v []string) []string { x.Sessions = v; return x.Sessions }
var _ = func(x *history.Final, v []string) []string { x.Condemned = v; return x.Condemned }
var _ = func(x *history.Final, v map[string]history.FlowFinal) map[string]history.FlowFinal {
	x.Flows = v
	return x.Flows
}

const _ = history.FinalFile
const _ = history.Fire

var _ history.FlowFinal
var _ = func(x *history.FlowFinal, v string) string { x.State = v; return x.State }
var _ = func(x *history.FlowFinal, v int64) int64 { x.Finished = v; return x.Finished }
var _ = func(x *history.FlowFinal, v map[string]history.StepFinal) map[string]history.StepFinal {
	x.Steps = v
	return x.Steps
}
var _ history.FlowJob
var _ = func(x *history.FlowJob, v string) string { x.Step = v; return x.Step }
var _ = func(x *history.FlowJob, v string) string { x.Name = v; return x.Name }
var _ func(*history.FlowJob, int64) string = (*history.FlowJob).Result

const _ = history.FlowJobPrefix

var _ history.FlowRun
var _ = func(x *history.FlowRun, v history.FlowJob) history.FlowJob { x.FlowJob = v; return x.FlowJob }
var _ = func(x *history.FlowRun, v map[string][]string) map[string][]string { x.Inputs = v; return x.Inputs }
var _ = func(x *history.FlowRun, v []history.FlowJob) []history.FlowJob { x.Added = v; return x.Added }
var _ func(*history.FlowRun, int64) string = (*history.FlowRun).Result
var _ history.FlowStep
var _ = func(x *history.FlowStep, v string) string { x.Name = v; return x.Name }
var _ = func(x *history.FlowStep, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *history.FlowStep, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *history.FlowStep, v []string) []string { x.After = v; return x.After }
var _ = func(x *history.FlowStep, v bool) bool { x.Inputs = v; return x.Inputs }
var _ = func(x *history.FlowStep, v []string) []string { x.AddsTo = v; return x.AddsTo }
var _ = func(x *history.FlowStep, v string) string { x.When = v; return x.When }
var _ func(*history.FlowStep, int) history.FlowJob = (*history.FlowStep).Job

const _ = history.Forget
const _ = history.Gone

var _ history.Graph
var _ = func(x *history.Graph, v []history.FlowStep) []history.FlowStep { x.Steps = v; return x.Steps }

const _ = history.Heal
const _ = history.Health

var _ history.History
var _ = func(x *history.History, v history.Run) history.Run { x.Run = v; return x.Run }
var _ = func(x *history.History, v []history.Op) []history.Op { x.Ops = v; return x.Ops }
var _ = func(x *history.History, v []history.Mark) []history.Mark { x.Marks = v; return x.Marks }
var _ = func(x *history.History, v []history.Step) []history.Step { x.Steps = v; return x.Steps }
var _ = func(x *history.History, v []history.FaultEvent) []history.FaultEvent {
	x.FaultEvents = v
	return x.FaultEvents
}
var _ = func(x *history.History, v []history.Sample) []history.Sample { x.Samples = v; return x.Samples }
var _ = func(x *history.History, v *history.Clock) *history.Clock { x.Clock = v; return x.Clock }
var _ = func(x *history.History, v *history.Final) *history.Final { x.Final = v; return x.Final }

const _ = history.Hit
const _ = history.HoldGroup
const _ = history.InGroup
const _ = history.Invoke

var _ history.JobFinal
var _ = func(x *history.JobFinal, v string) string { x.ID = v; return x.ID }
var _ = func(x *history.JobFinal, v string) string { x.State = v; return x.State }
var _ = func(x *history.JobFinal, v string) string { x.Result = v; return x.Result }

const _ = history.Join
const _ = history.Later
const _ = history.LedgerDir
const _ = history.Limit

var _ func(path string, to *[]int) error = history.Lines[int]
var _ func(path string, v any) error = history.Load

const _ = history.LogFile

var _ history.Loss
var _ = func(x *history.Loss, v time.Duration) time.Duration { x.Window = v; return x.Window }
var _ = func(x *history.Loss, v string) string { x.Why = v; return x.Why }
var _ history.Mark
var _ = func(x *history.Mark, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.Mark, v string) string { x.E = v; return x.E }
var _ = func(x *history.Mark, v string) string { x.ID = v; return x.ID }
var _ = func(x *history.Mark, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *history.Mark, v string) string { x.Op = v; return x.Op }
var _ = func(x *history.Mark, v string) string { x.Node = v; return x.Node }
var _ = func(x *history.Mark, v int) int { x.PID = v; return x.PID }
var _ = func(x *history.Mark, v int) int { x.Attempt = v; return x.Attempt }
var _ = func(x *history.Mark, v int64) int64 { x.Fence = v; return x.Fence }
var _ = func(x *history.Mark, v string) string { x.Sum = v; return x.Sum }
var _ = func(x *history.Mark, v string) string { x.Outcome = v; return x.Outcome }
var _ = func(x *history.Mark, v string) string { x.Cause = v; return x.Cause }
var _ = func(x *history.Mark, v time.Duration) time.Duration { x.Hold = v; return x.Hold }
var _ = func(x *history.Mark, v *history.FlowRun) *history.FlowRun { x.Flow = v; return x.Flow }
var _ = func(x *history.Mark, v string) string { x.Worker = v; return x.Worker }
var _ = func(x *history.Mark, v string) string { x.Via = v; return x.Via }
var _ = func(x *history.Mark, v string) string { x.Status = v; return x.Status }
var _ = func(x *history.Mark, v bool) bool { x.Again = v; return x.Again }
var _ history.Move
var _ = func(x *history.Move, v string) string { x.What = v; return x.What }
var _ = func(x *history.Move, v string) string { x.ID = v; return x.ID }
var _ = func(x *history.Move, v string) string { x.From = v; return x.From }
var _ = func(x *history.Move, v string) string { x.To = v; return x.To }
var _ = func(x *history.Move, v int64) int64 { x.Fence = v; return x.Fence }
var _ = func(x *history.Move, v string) string { x.Session = v; return x.Session }
var _ = func(x *history.Move, v int64) int64 { x.Shown = v; return x.Shown }
var _ = func(x *history.Move, v string) string { x.Verb = v; return x.Verb }
var _ = func(x *history.Move, v bool) bool { x.Again = v; return x.Again }
var _ = func(x *history.Move, v int64) int64 { x.Due = v; return x.Due }
var _ = func(x *history.Move, v int64) int64 { x.Until = v; return x.Until }
var _ = func(x *history.Move, v int) int { x.Spent = v; return x.Spent }
var _ = func(x *history.Move, v int) int { x.Max = v; return x.Max }
var _ = func(x *history.Move, v string) string { x.Key = v; return x.Key }
var _ func(ticks []history.Tick) *history.Clock = history.NewClock

const _ = history.NoJob

var _ func() int64 = history.Now

const _ = history.OK

var _ history.Op
var _ = func(x *history.Op, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.Op, v string) string { x.Phase = v; return x.Phase }
var _ = func(x *history.Op, v string) string { x.Client = v; return x.Client }
var _ = func(x *history.Op, v int) int { x.N = v; return x.N }
var _ = func(x *history.Op, v string) string { x.Verb = v; return x.Verb }
var _ = func(x *history.Op, v string) string { x.By = v; return x.By }
var _ = func(x *history.Op, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *history.Op, v string) string { x.ID = v; return x.ID }
var _ = func(x *history.Op, v bool) bool { x.Chosen = v; return x.Chosen }
var _ = func(x *history.Op, v int64) int64 { x.Delay = v; return x.Delay }
var _ = func(x *history.Op, v int64) int64 { x.Due = v; return x.Due }
var _ = func(x *history.Op, v int) int { x.Priority = v; return x.Priority }
var _ = func(x *history.Op, v int) int { x.Max = v; return x.Max }
var _ = func(x *history.Op, v string) string { x.State = v; return x.State }
var _ = func(x *history.Op, v string) string { x.Sum = v; return x.Sum }
var _ = func(x *history.Op, v string) string { x.Error = v; return x.Error }
var _ = func(x *history.Op, v string) string { x.Unique = v; return x.Unique }
var _ = func(x *history.Op, v string) string { x.OnDuplicate = v; return x.OnDuplicate }
var _ = func(x *history.Op, v string) string { x.Schedule = v; return x.Schedule }
var _ = func(x *history.Op, v string) string { x.Group = v; return x.Group }
var _ = func(x *history.Op, v string) string { x.Order = v; return x.Order }
var _ = func(x *history.Op, v *history.Graph) *history.Graph { x.Graph = v; return x.Graph }

const _ = history.Orphan
const _ = history.Pause
const _ = history.Promote

var _ history.QueueFinal
var _ = func(x *history.QueueFinal, v map[string][]string) map[string][]string { x.Places = v; return x.Places }
var _ = func(x *history.QueueFinal, v map[string]string) map[string]string { x.Tokens = v; return x.Tokens }
var _ = func(x *history.QueueFinal, v map[string]string) map[string]string { x.Bodies = v; return x.Bodies }
var _ = func(x *history.QueueFinal, v map[string]string) map[string]string { x.Sums = v; return x.Sums }
var _ = func(x *history.QueueFinal, v map[string]string) map[string]string { x.Tries = v; return x.Tries }
var _ = func(x *history.QueueFinal, v map[string]int64) map[string]int64 { x.Totals = v; return x.Totals }
var _ = func(x *history.QueueFinal, v []string) []string { x.Cancels = v; return x.Cancels }
var _ = func(x *history.QueueFinal, v map[string]string) map[string]string { x.Keys = v; return x.Keys }
var _ = func(x *history.QueueFinal, v []string) []string { x.GroupKeys = v; return x.GroupKeys }

const _ = history.Raise
const _ = history.Rates

var _ func(dir string) (*history.History, error) = history.Read
var _ func(ctx context.Context, rdb redis.UniversalClient, space *queue.Client, queues []string) (*history.Final, error) = history.ReadFinal

const _ = history.Reclaim

var _ history.Recorder
var _ = func(x *history.Recorder, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *history.Recorder, v []string) []string { x.Queues = v; return x.Queues }
var _ = func(x *history.Recorder, v *queue.Client) *queue.Client { x.Space = v; return x.Space }
var _ = func(x *history.Recorder, v redis.UniversalClient) redis.UniversalClient { x.Redis = v; return x.Redis }
var _ = func(x *history.Recorder, v redis.UniversalClient) redis.UniversalClient { x.Clock = v; return x.Clock }
var _ func(*history.Recorder, context.Context) error = (*history.Recorder).Run
var _ []string = history.RedisKinds

const _ = history.Redo
const _ = history.Refuse
const _ = history.Release
const _ = history.Remove

var _ func(path string, text []byte) error = history.Replace

const _ = history.Replaced
const _ = history.Reschedule
const _ = history.Reserve
const _ = history.Restore
const _ = history.Resume
const _ = history.Retire
const _ = history.RetryFlow
const _ = history.Revive
const _ = history.Rewrite

var _ history.Run
var _ = func(x *history.Run, v uint64) uint64 { x.Seed = v; return x.Seed }
var _ = func(x *history.Run, v string) string { x.Scenario = v; return x.Scenario }
var _ = func(x *history.Run, v []string) []string { x.Cases = v; return x.Cases }
var _ = func(x *history.Run, v string) string { x.Command = v; return x.Command }
var _ = func(x *history.Run, v string) string { x.Commit = v; return x.Commit }
var _ = func(x *history.Run, v string) string { x.Version = v; return x.Version }
var _ = func(x *history.Run, v string) string { x.Kelpie = v; return x.Kelpie }
var _ = func(x *history.Run, v string) string { x.Go = v; return x.Go }
var _ = func(x *history.Run, v string) string { x.System = v; return x.System }
var _ = func(x *history.Run, v string) string { x.Redis = v; return x.Redis }
var _ = func(x *history.Run, v string) string { x.Durable = v; return x.Durable }
var _ = func(x *history.Run, v time.Time) time.Time { x.Started = v; return x.Started }
var _ = func(x *history.Run, v time.Time) time.Time { x.Ended = v; return x.Ended }
var _ = func(x *history.Run, v int64) int64 { x.Begin = v; return x.Begin }
var _ = func(x *history.Run, v history.Settings) history.Settings { x.Settings = v; return x.Settings }
var _ = func(x *history.Run, v []history.Fault) []history.Fault { x.Plan = v; return x.Plan }
var _ = func(x *history.Run, v map[string]int) map[string]int { x.Needs = v; return x.Needs }
var _ = func(x *history.Run, v []history.Bar) []history.Bar { x.Bars = v; return x.Bars }
var _ = func(x *history.Run, v history.Loss) history.Loss { x.Loss = v; return x.Loss }
var _ = func(x *history.Run, v int64) int64 { x.FirstTick = v; return x.FirstTick }
var _ = func(x *history.Run, v int64) int64 { x.LastTick = v; return x.LastTick }
var _ = func(x *history.Run, v []string) []string { x.OldNodes = v; return x.OldNodes }
var _ = func(x *history.Run, v string) string { x.OldCommit = v; return x.OldCommit }
var _ = func(x *history.Run, v map[string]int64) map[string]int64 { x.ClocksAhead = v; return x.ClocksAhead }

const _ = history.RunFile

var _ history.Sample
var _ = func(x *history.Sample, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.Sample, v map[string]int64) map[string]int64 { x.Jobs = v; return x.Jobs }
var _ = func(x *history.Sample, v map[string]int64) map[string]int64 { x.Totals = v; return x.Totals }
var _ = func(x *history.Sample, v map[string]int) map[string]int { x.Active = v; return x.Active }
var _ = func(x *history.Sample, v map[string]int) map[string]int { x.Members = v; return x.Members }
var _ = func(x *history.Sample, v string) string { x.Sweeper = v; return x.Sweeper }
var _ = func(x *history.Sample, v int64) int64 { x.Epoch = v; return x.Epoch }
var _ = func(x *history.Sample, v int64) int64 { x.Memory = v; return x.Memory }
var _ = func(x *history.Sample, v int64) int64 { x.Timer = v; return x.Timer }
var _ = func(x *history.Sample, v string) string { x.Error = v; return x.Error }

const _ = history.SamplesFile

var _ func(path string, v any) error = history.Save
var _ history.Settings
var _ = func(x *history.Settings, v int) int { x.Nodes = v; return x.Nodes }
var _ = func(x *history.Settings, v int) int { x.Workers = v; return x.Workers }
var _ = func(x *history.Settings, v []string) []string { x.Queues = v; return x.Queues }
var _ = func(x *history.Settings, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.Duration = v; return x.Duration }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.Heartbeat = v; return x.Heartbeat }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.Silence = v; return x.Silence }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.Lease = v; return x.Lease }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.Drain = v; return x.Drain }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.Settle = v; return x.Settle }
var _ = func(x *history.Settings, v string) string { x.Topology = v; return x.Topology }
var _ = func(x *history.Settings, v history.Work) history.Work { x.Work = v; return x.Work }
var _ = func(x *history.Settings, v int) int { x.PullWorkers = v; return x.PullWorkers }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.PullLease = v; return x.PullLease }
var _ = func(x *history.Settings, v bool) bool { x.PullDurable = v; return x.PullDurable }

const _ = history.Settle
const _ = history.Skip

var _ func(ctx context.Context, d time.Duration) error = history.Sleep

const _ = history.SpentOut
const _ = history.Stale
const _ = history.StartFlow

var _ history.Step
var _ = func(x *history.Step, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.Step, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *history.Step, v int64) int64 { x.Index = v; return x.Index }
var _ = func(x *history.Step, v bool) bool { x.Back = v; return x.Back }
var _ = func(x *history.Step, v int64) int64 { x.US = v; return x.US }
var _ = func(x *history.Step, v string) string { x.Script = v; return x.Script }
var _ = func(x *history.Step, v string) string { x.Who = v; return x.Who }
var _ = func(x *history.Step, v int64) int64 { x.Turn = v; return x.Turn }
var _ = func(x *history.Step, v int64) int64 { x.Epoch = v; return x.Epoch }
var _ = func(x *history.Step, v []history.Move) []history.Move { x.Moves = v; return x.Moves }
var _ history.StepFinal
var _ = func(x *history.StepFinal, v string) string { x.State = v; return x.State }
var _ = func(x *history.StepFinal, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *history.StepFinal, v int) int { x.Completed = v; return x.Completed }
var _ = func(x *history.StepFinal, v int) int { x.Failed = v; return x.Failed }
var _ = func(x *history.StepFinal, v []history.JobFinal) []history.JobFinal { x.List = v; return x.List }

const _ = history.Store
const _ = history.Stray

var _ func(payload []byte) string = history.Sum

const _ = history.SumSize
const _ = history.TakeKey

var _ history.Tick
var _ = func(x *history.Tick, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.Tick, v int64) int64 { x.After = v; return x.After }
var _ = func(x *history.Tick, v int64) int64 { x.US = v; return x.US }

const _ = history.ToCancel
const _ = history.Unknown

var _ history.Work
var _ = func(x *history.Work, v int) int { x.Producers = v; return x.Producers }
var _ = func(x *history.Work, v time.Duration) time.Duration { x.Shortest = v; return x.Shortest }
var _ = func(x *history.Work, v time.Duration) time.Duration { x.Longest = v; return x.Longest }
var _ = func(x *history.Work, v int) int { x.Delayed = v; return x.Delayed }
var _ = func(x *history.Work, v time.Duration) time.Duration { x.Later = v; return x.Later }
var _ = func(x *history.Work, v bool) bool { x.Together = v; return x.Together }
var _ = func(x *history.Work, v bool) bool { x.Even = v; return x.Even }
var _ = func(x *history.Work, v int) int { x.Failing = v; return x.Failing }
var _ = func(x *history.Work, v int) int { x.Panicking = v; return x.Panicking }
var _ = func(x *history.Work, v int) int { x.Snoozing = v; return x.Snoozing }
var _ = func(x *history.Work, v int) int { x.Dropping = v; return x.Dropping }
var _ = func(x *history.Work, v int) int { x.Doomed = v; return x.Doomed }
var _ = func(x *history.Work, v int) int { x.IgnoringContext = v; return x.IgnoringContext }
var _ = func(x *history.Work, v int) int { x.Parents = v; return x.Parents }
var _ = func(x *history.Work, v int) int { x.Chosen = v; return x.Chosen }
var _ = func(x *history.Work, v int) int { x.CLI = v; return x.CLI }
var _ = func(x *history.Work, v int) int { x.Batched = v; return x.Batched }
var _ = func(x *history.Work, v int) int { x.Impatient = v; return x.Impatient }
var _ = func(x *history.Work, v int) int { x.Moved = v; return x.Moved }
var _ = func(x *history.Work, v int) int { x.Revived = v; return x.Revived }
var _ = func(x *history.Work, v int) int { x.Twins = v; return x.Twins }
var _ = func(x *history.Work, v int) int { x.Overrun = v; return x.Overrun }
var _ = func(x *history.Work, v int) int { x.Cancelled = v; return x.Cancelled }
var _ = func(x *history.Work, v int) int { x.Removed = v; return x.Removed }
var _ = func(x *history.Work, v bool) bool { x.Operator = v; return x.Operator }
var _ = func(x *history.Work, v int) int { x.Unique = v; return x.Unique }
var _ = func(x *history.Work, v int) int { x.Expiring = v; return x.Expiring }
var _ = func(x *history.Work, v int) int { x.Schedules = v; return x.Schedules }
var _ = func(x *history.Work, v int) int { x.Long = v; return x.Long }
var _ = func(x *history.Work, v int) int { x.Once = v; return x.Once }
var _ = func(x *history.Work, v int) int { x.Grouped = v; return x.Grouped }
var _ = func(x *history.Work, v int) int { x.Flows = v; return x.Flows }
var _ = func(x *history.Work, v int) int { x.WaitReplicas = v; return x.WaitReplicas }
var _ = func(x *history.Work, v int) int { x.InFlight = v; return x.InFlight }
var _ history.Writer
var _ func(*history.Writer) error = (*history.Writer).Close
var _ func(*history.Writer, any) error = (*history.Writer).Write

const _ = check.AddedJobs
const _ = check.Attempts

var _ check.Bar
var _ = func(x *check.Bar, v string) string { x.Measure = v; return x.Measure }
var _ = func(x *check.Bar, v float64) float64 { x.Most = v; return x.Most }
var _ = func(x *check.Bar, v float64) float64 { x.Have = v; return x.Have }
var _ = func(x *check.Bar, v string) string { x.Verdict = v; return x.Verdict }
var _ = func(x *check.Bar, v string) string { x.Why = v; return x.Why }
var _ check.Bucket
var _ = func(x *check.Bucket, v float64) float64 { x.Most = v; return x.Most }
var _ = func(x *check.Bucket, v int) int { x.Count = v; return x.Count }

const _ = check.Cancelling
const _ = check.Cancels
const _ = check.Condemned
const _ = check.Counters

var _ check.Coverage
var _ = func(x *check.Coverage, v string) string { x.Name = v; return x.Name }
var _ = func(x *check.Coverage, v int) int { x.Have = v; return x.Have }
var _ = func(x *check.Coverage, v int) int { x.Need = v; return x.Need }
var _ []string = check.Coverages

const _ = check.DeadJobs

var _ check.Duplicate
var _ = func(x *check.Duplicate, v string) string { x.ID = v; return x.ID }
var _ = func(x *check.Duplicate, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *check.Duplicate, v []check.Span) []check.Span { x.Runs = v; return x.Runs }
var _ = func(x *check.Duplicate, v bool) bool { x.Overlap = v; return x.Overlap }
var _ = func(x *check.Duplicate, v string) string { x.Cause = v; return x.Cause }
var _ = func(x *check.Duplicate, v int) int { x.Fault = v; return x.Fault }

const _ = check.Duplicated
const _ = check.Early
const _ = check.Elsewhere
const _ = check.Epoch
const _ = check.ExpiredLeases
const _ = check.Expiries
const _ = check.Fail
const _ = check.Failovers
const _ = check.FinalState
const _ = check.FiredTicks
const _ = check.Flows
const _ = check.FlowsCancelled
const _ = check.FlowsEnded
const _ = check.FlowsInLoss
const _ = check.Full
const _ = check.FullRedis
const _ = check.Gone
const _ = check.Graceful
const _ = check.GroupHolds
const _ = check.GroupIdle
const _ = check.GroupRecovery
const _ = check.Groups
const _ = check.GroupsBlocked
const _ = check.GroupsFull
const _ = check.HeadsAgain
const _ = check.Held
const _ = check.IDsReserved
const _ = check.InputsRead

var _ check.Invariant
var _ = func(x *check.Invariant, v string) string { x.Name = v; return x.Name }
var _ = func(x *check.Invariant, v string) string { x.Sentence = v; return x.Sentence }
var _ = func(x *check.Invariant, v string) string { x.Verdict = v; return x.Verdict }
var _ = func(x *check.Invariant, v int) int { x.Checked = v; return x.Checked }
var _ = func(x *check.Invariant, v int) int { x.Count = v; return x.Count }
var _ = func(x *check.Invariant, v []string) []string { x.Details = v; return x.Details }

const _ = check.Jobs
const _ = check.JobsRedone

var _ func(h *history.History) *check.Verdict = check.Judge

const _ = check.KeyRefusals
const _ = check.KillsMidJob
const _ = check.LateCopies
const _ = check.LateMax
const _ = check.LateP50
const _ = check.LateP99
const _ = check.Limits
const _ = check.Linearizing
const _ = check.LossWindow
const _ = check.Lost
const _ = check.LostLeases
const _ = check.LostReplies
const _ = check.MeasureDuplicates
const _ = check.MeasureLost
const _ = check.MeasureReclaimed
const _ = check.MostDetails
const _ = check.MostDuplicates
const _ = check.OldRuns
const _ = check.Once
const _ = check.OnceCut
const _ = check.Order
const _ = check.OrphansDone
const _ = check.OrphansExpired
const _ = check.OthersCancelled
const _ = check.OthersPause
const _ = check.Outcomes
const _ = check.Partitions
const _ = check.Pass
const _ = check.PausePromotion
const _ = check.Pauses
const _ = check.Payload
const _ = check.Phantom
const _ = check.Place
const _ = check.Promotions
const _ = check.RatesUsed
const _ = check.Reclaimed

var _ check.Recovery
var _ = func(x *check.Recovery, v int) int { x.N = v; return x.N }
var _ = func(x *check.Recovery, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *check.Recovery, v string) string { x.Node = v; return x.Node }
var _ = func(x *check.Recovery, v string) string { x.Session = v; return x.Session }
var _ = func(x *check.Recovery, v int64) int64 { x.T = v; return x.T }
var _ = func(x *check.Recovery, v int64) int64 { x.Noticed = v; return x.Noticed }
var _ = func(x *check.Recovery, v int64) int64 { x.Condemned = v; return x.Condemned }
var _ = func(x *check.Recovery, v int64) int64 { x.Moved = v; return x.Moved }
var _ = func(x *check.Recovery, v int64) int64 { x.Running = v; return x.Running }
var _ = func(x *check.Recovery, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *check.Recovery, v bool) bool { x.RedisUp = v; return x.RedisUp }
var _ = func(x *check.Recovery, v bool) bool { x.Free = v; return x.Free }
var _ = func(x *check.Recovery, v bool) bool { x.Sweeper = v; return x.Sweeper }

const _ = check.RecoveryMax
const _ = check.RecoveryP50
const _ = check.RecoveryP95
const _ = check.RedisOutages
const _ = check.RedisRestarts
const _ = check.Refused
const _ = check.Removals
const _ = check.Replacements
const _ = check.Retries
const _ = check.Revivals
const _ = check.Rollbacks

var _ []struct {
	Name     string
	Sentence string
} = check.Rules

const _ = check.SettleTime
const _ = check.Settled
const _ = check.SettledAgain
const _ = check.Settlement
const _ = check.Slots

var _ check.Span
var _ = func(x *check.Span, v string) string { x.Node = v; return x.Node }
var _ = func(x *check.Span, v int) int { x.Attempt = v; return x.Attempt }
var _ = func(x *check.Span, v int64) int64 { x.Fence = v; return x.Fence }
var _ = func(x *check.Span, v int64) int64 { x.From = v; return x.From }
var _ = func(x *check.Span, v int64) int64 { x.To = v; return x.To }
var _ = func(x *check.Span, v string) string { x.Outcome = v; return x.Outcome }

const _ = check.SpentGraceful
const _ = check.StaleRefused
const _ = check.Steps
const _ = check.StopsBeyond
const _ = check.StopsMidJob
const _ = check.Struck
const _ = check.SweeperKills
const _ = check.Sweepers
const _ = check.Throughput
const _ = check.TickLateMax
const _ = check.TickLateP50
const _ = check.TickLateP99
const _ = check.TickStoredP99
const _ = check.Ticks
const _ = check.Turns
const _ = check.Twins
const _ = check.Unexplained
const _ = check.Unique
const _ = check.Unknown

var _ check.Verdict
var _ = func(x *check.Verdict, v string) string { x.Verdict = v; return x.Verdict }
var _ = func(x *check.Verdict, v []string) []string { x.Why = v; return x.Why }
var _ = func(x *check.Verdict, v []check.Invariant) []check.Invariant { x.Invariants = v; return x.Invariants }
var _ = func(x *check.Verdict, v []check.Coverage) []check.Coverage { x.Coverage = v; return x.Coverage }
var _ = func(x *check.Verdict, v map[string]float64) map[string]float64 { x.Measures = v; return x.Measures }
var _ = func(x *check.Verdict, v []check.Bar) []check.Bar { x.Bars = v; return x.Bars }
var _ = func(x *check.Verdict, v []check.Recovery) []check.Recovery { x.Kills = v; return x.Kills }
var _ = func(x *check.Verdict, v []check.Duplicate) []check.Duplicate { x.Duplicates = v; return x.Duplicates }
var _ = func(x *check.Verdict, v []check.Bucket) []check.Bucket { x.Recovery = v; return x.Recovery }
var _ = func(x *check.Verdict, v []check.Bucket) []check.Bucket { x.Lateness = v; return x.Lateness }
var _ = func(x *check.Verdict, v []string) []string { x.Lost = v; return x.Lost }
var _ = func(x *check.Verdict, v int64) int64 { x.Took = v; return x.Took }

const _ = check.WorkerKills

var _ func(ctx context.Context, rdb *redis.Client) (info string, err error) = redisserver.Ask
var _ func(ctx context.Context, program string, oldest redisserver.Version) error = redisserver.Check
var _ redisserver.Cluster
var _ func(*redisserver.Cluster) (err error) = (*redisserver.Cluster).Close
var _ func(*redisserver.Cluster, context.Context, string) (*redisserver.Server, error) = (*redisserver.Cluster).MasterOf
var _ func(*redisserver.Cluster, context.Context, string, *redisserver.Server, func()) error = (*redisserver.Cluster).MoveSlot
var _ func(*redisserver.Cluster) []*redisserver.Server = (*redisserver.Cluster).Servers
var _ func(*redisserver.Cluster, context.Context, string) (redisserver.Shard, error) = (*redisserver.Cluster).ShardOf
var _ func(*redisserver.Cluster) string = (*redisserver.Cluster).URL
var _ func(*redisserver.Cluster, context.Context) error = (*redisserver.Cluster).WaitHealthy
var _ redisserver.ClusterOptions
var _ = func(x *redisserver.ClusterOptions, v redisserver.Options) redisserver.Options {
	x.Options = v
	return x.Options
}
var _ = func(x *redisserver.ClusterOptions, v bool) bool { x.Replicas = v; return x.Replicas }
var _ = func(x *redisserver.ClusterOptions, v time.Duration) time.Duration {
	x.NodeTimeout = v
	return x.NodeTimeout
}
var _ = func(x *redisserver.ClusterOptions, v func(i int, o *redisserver.Options) error) func(i int, o *redisserver.Options) error {
	x.Each = v
	return x.Each
}
var _ func(*redisserver.ClusterOptions, time.Duration) error = (*redisserver.ClusterOptions).ShiftClock
var _ error = redisserver.ErrNoFaketime
var _ func(ctx context.Context) (program string, problem string) = redisserver.Find
var _ func(ctx context.Context, oldest redisserver.Version, folders []string) (program string, problem string) = redisserver.FindIn
var _ func(host string) (int, error) = redisserver.FreePort

const _ = redisserver.HighPort

var _ func(info string) (engine string, version string) = redisserver.Identify

const _ = redisserver.LowPort
const _ = redisserver.Masters

var _ func(addr string, password string) *redis.Client = redisserver.NewClient
var _ redisserver.Options
var _ = func(x *redisserver.Options, v string) string { x.Program = v; return x.Program }
var _ = func(x *redisserver.Options, v string) string { x.Host = v; return x.Host }
var _ = func(x *redisserver.Options, v int) int { x.Port = v; return x.Port }
var _ = func(x *redisserver.Options, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *redisserver.Options, v string) string { x.Fsync = v; return x.Fsync }
var _ = func(x *redisserver.Options, v bool) bool { x.NoAOF = v; return x.NoAOF }
var _ = func(x *redisserver.Options, v string) string { x.Password = v; return x.Password }
var _ = func(x *redisserver.Options, v []string) []string { x.Args = v; return x.Args }
var _ = func(x *redisserver.Options, v []string) []string { x.Env = v; return x.Env }
var _ = func(x *redisserver.Options, v string) string { x.Name = v; return x.Name }
var _ func(*redisserver.Options, time.Duration) error = (*redisserver.Options).ShiftClock
var _ redisserver.Version = redisserver.Recommended
var _ func(ctx context.Context, open func() (int, error)) (opened int, err error) = redisserver.Retry[int]
var _ redisserver.Sentinel
var _ func(*redisserver.Sentinel) error = (*redisserver.Sentinel).Close
var _ func(*redisserver.Sentinel, context.Context) error = (*redisserver.Sentinel).Failover
var _ func(*redisserver.Sentinel, context.Context) (*redisserver.Server, error) = (*redisserver.Sentinel).Master
var _ func(*redisserver.Sentinel) []*redisserver.Server = (*redisserver.Sentinel).Servers
var _ func(*redisserver.Sentinel) string = (*redisserver.Sentinel).URL
var _ redisserver.Server
var _ func(*redisserver.Server) string = (*redisserver.Server).Addr
var _ func(*redisserver.Server, context.Context, time.Duration) error = (*redisserver.Server).Busy
var _ func(*redisserver.Server) error = (*redisserver.Server).Close
var _ func(*redisserver.Server) string = (*redisserver.Server).Dir
var _ func(*redisserver.Server, context.Context, bool) error = (*redisserver.Server).Disk
var _ func(*redisserver.Server) <-chan struct{} = (*redisserver.Server).Ended
var _ func(*redisserver.Server, context.Context) error = (*redisserver.Server).FlushAll
var _ func(*redisserver.Server, context.Context) error = (*redisserver.Server).FlushScripts
var _ func(*redisserver.Server) string = (*redisserver.Server).Fsync
var _ func(*redisserver.Server, context.Context, bool) error = (*redisserver.Server).Full
var _ func(*redisserver.Server) = (*redisserver.Server).Kill
var _ func(*redisserver.Server) string = (*redisserver.Server).Name
var _ func(*redisserver.Server) = (*redisserver.Server).Pause
var _ func(*redisserver.Server, context.Context, time.Duration) error = (*redisserver.Server).Reload
var _ func(*redisserver.Server, context.Context) error = (*redisserver.Server).Restart
var _ func(*redisserver.Server) = (*redisserver.Server).Resume
var _ func(*redisserver.Server, context.Context) error = (*redisserver.Server).Rollback
var _ func(*redisserver.Server, context.Context) (err error) = (*redisserver.Server).Snapshot
var _ func(*redisserver.Server) string = (*redisserver.Server).URL
var _ redisserver.Shard
var _ = func(x *redisserver.Shard, v *redisserver.Server) *redisserver.Server { x.Master = v; return x.Master }
var _ = func(x *redisserver.Shard, v *redisserver.Server) *redisserver.Server { x.Replica = v; return x.Replica }
var _ func(*redisserver.Shard) = (*redisserver.Shard).Pause
var _ func(*redisserver.Shard, context.Context) error = (*redisserver.Shard).Rejoin
var _ func(*redisserver.Shard, context.Context) error = (*redisserver.Shard).Resume
var _ func(*redisserver.Shard, context.Context) error = (*redisserver.Shard).StopReplication
var _ func(ctx context.Context, g *process.Group, o redisserver.Options) (*redisserver.Server, error) = redisserver.Start
var _ func(ctx context.Context, g *process.Group, o redisserver.ClusterOptions) (_ *redisserver.Cluster, err error) = redisserver.StartCluster
var _ func(ctx context.Context, g *process.Group, o redisserver.Options) (_ *redisserver.Sentinel, err error) = redisserver.StartSentinel
var _ func(addr string, password string) string = redisserver.URL
var _ redisserver.Version
var _ func(*redisserver.Version) string = (*redisserver.Version).String
var _ func() []scenario.Scenario = scenario.All
var _ func(name string) (scenario.Scenario, bool) = scenario.Find
var _ scenario.Options
var _ = func(x *scenario.Options, v uint64) uint64 { x.Seed = v; return x.Seed }
var _ = func(x *scenario.Options, v int) int { x.Nodes = v; return x.Nodes }
var _ = func(x *scenario.Options, v int) int { x.Workers = v; return x.Workers }
var _ = func(x *scenario.Options, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *scenario.Options, v time.Duration) time.Duration { x.Duration = v; return x.Duration }
var _ = func(x *scenario.Options, v bool) bool { x.Foreign = v; return x.Foreign }
var _ scenario.Scenario
var _ = func(x *scenario.Scenario, v string) string { x.Name = v; return x.Name }
var _ = func(x *scenario.Scenario, v string) string { x.Says = v; return x.Says }
var _ = func(x *scenario.Scenario, v []string) []string { x.Cases = v; return x.Cases }
var _ = func(x *scenario.Scenario, v history.Settings) history.Settings { x.Settings = v; return x.Settings }
var _ = func(x *scenario.Scenario, v scenario.Server) scenario.Server { x.Server = v; return x.Server }
var _ = func(x *scenario.Scenario, v map[int]time.Duration) map[int]time.Duration { x.Skew = v; return x.Skew }
var _ = func(x *scenario.Scenario, v bool) bool { x.FencesAhead = v; return x.FencesAhead }
var _ = func(x *scenario.Scenario, v []history.Bar) []history.Bar { x.Bars = v; return x.Bars }
var _ = func(x *scenario.Scenario, v history.Loss) history.Loss { x.Loss = v; return x.Loss }
var _ func(*scenario.Scenario, scenario.Options) (run history.Run, left []string, err error) = (*scenario.Scenario).Plan
var _ scenario.Server
var _ = func(x *scenario.Server, v string) string { x.Fsync = v; return x.Fsync }
var _ = func(x *scenario.Server, v bool) bool { x.Sentinel = v; return x.Sentinel }
var _ = func(x *scenario.Server, v bool) bool { x.Cluster = v; return x.Cluster }
var _ = func(x *scenario.Server, v time.Duration) time.Duration { x.ClocksApart = v; return x.ClocksApart }
var _ = func(x *webhook.Options, v []string) []string { x.Hold = v; return x.Hold }
var _ func(*webhook.Request) string = (*webhook.Request).HostGroup
var _ func(stopping context.Context, s api.Source) http.Handler = api.NewHandler
var _ = func(x *api.Source, v string) string { x.BasePath = v; return x.BasePath }

const _ dashboard.Role = dashboard.Cancel
const _ dashboard.Role = dashboard.Enqueue

var _ dashboard.Handler
var _ func(*dashboard.Handler) = (*dashboard.Handler).Close
var _ func(*dashboard.Handler, http.ResponseWriter, *http.Request) = (*dashboard.Handler).ServeHTTP
var _ func(client *queue.Client, opts dashboard.MountOptions) (*dashboard.Handler, error) = dashboard.Mount
var _ dashboard.MountOptions
var _ = func(x *dashboard.MountOptions, v string) string { x.BasePath = v; return x.BasePath }
var _ = func(x *dashboard.MountOptions, v func(*http.Request) dashboard.User) func(*http.Request) dashboard.User {
	x.Authorize = v
	return x.Authorize
}
var _ = func(x *dashboard.MountOptions, v *slog.Logger) *slog.Logger { x.Logger = v; return x.Logger }

const _ dashboard.Role = dashboard.Operate
const _ dashboard.Role = dashboard.Payload
const _ dashboard.Role = dashboard.Read

var _ dashboard.Role
var _ = func(x *dashboard.Source, v string) string { x.BasePath = v; return x.BasePath }
var _ dashboard.User
var _ = func(x *dashboard.User, v string) string { x.Name = v; return x.Name }
var _ = func(x *dashboard.User, v []dashboard.Role) []dashboard.Role { x.Roles = v; return x.Roles }
var _ = func(x *sweeper.Options, v *queue.Client) *queue.Client { x.Flows = v; return x.Flows }
var _ = func(x *sweeper.Options, v func(ctx context.Context, queue string, ids []string) (rest []string, err error)) func(ctx context.Context, queue string, ids []string) (rest []string, err error) {
	x.TakeOver = v
	return x.TakeOver
}
var _ = func(x *sweeper.ScheduleStats, v int64) int64 { x.Problems = v; return x.Problems }
var _ = func(x *sweeper.Stats, v bool) bool { x.HasFlows = v; return x.HasFlows }
var _ = func(x *node.Config, v []queue.Middleware) []queue.Middleware { x.Middleware = v; return x.Middleware }
var _ = func(x *node.Config, v func(ctx context.Context, f node.FailedAttempt)) func(ctx context.Context, f node.FailedAttempt) {
	x.OnError = v
	return x.OnError
}
var _ = func(x *node.Config, v prometheus.Registerer) prometheus.Registerer {
	x.Registerer = v
	return x.Registerer
}
var _ = func(x *node.Config, v string) string { x.HTTPBasePath = v; return x.HTTPBasePath }
var _ = func(x *node.Config, v string) string { x.Notify = v; return x.Notify }
var _ node.FailedAttempt
var _ = func(x *node.FailedAttempt, v queue.Info) queue.Info { x.Job = v; return x.Job }
var _ = func(x *node.FailedAttempt, v error) error { x.Err = v; return x.Err }
var _ = func(x *node.FailedAttempt, v string) string { x.Reason = v; return x.Reason }
var _ = func(x *node.FailedAttempt, v bool) bool { x.Last = v; return x.Last }
var _ func(*node.Node, node.Relay) = (*node.Node).AddRelay
var _ node.Relay
var _ node.Relay = (interface {
	Info() queue.OutboxInfo
	Run(ctx context.Context) error
})(nil)
var _ interface {
	Info() queue.OutboxInfo
	Run(ctx context.Context) error
} = (node.Relay)(nil)
var _ func(*command.Handler, bool) = (*command.Handler).JobLog
var _ = func(x *command.Options, v bool) bool { x.JobLog = v; return x.JobLog }
var _ queuetest.AddedJob
var _ = func(x *queuetest.AddedJob, v string) string { x.Step = v; return x.Step }
var _ = func(x *queuetest.AddedJob, v []byte) []byte { x.Payload = v; return x.Payload }
var _ func(name string) queuetest.Match = queuetest.Group
var _ = func(x *queuetest.Options, v []queue.Middleware) []queue.Middleware {
	x.Middleware = v
	return x.Middleware
}
var _ func(o queue.Order) queuetest.Match = queuetest.Order
var _ = func(x *queuetest.Outcome, v time.Duration) time.Duration { x.Hold = v; return x.Hold }
var _ = func(x *queuetest.Outcome, v []queuetest.AddedJob) []queuetest.AddedJob { x.Added = v; return x.Added }
var _ func(*queuetest.Outcome, time.Duration) = (*queuetest.Outcome).HoldGroup
var _ func(j flow.Attempt, step string, in int) error = flow.Add[int]
var _ flow.Attempt
var _ func(name string, kind queue.Kind[int], ins []int, o ...queue.JobOptions) flow.Step = flow.Batch[int]
var _ func(ctx context.Context, c *queue.Client, id string) error = flow.Cancel
var _ error = flow.ErrExists
var _ error = flow.ErrNoFlow
var _ flow.Flow
var _ = func(x *flow.Flow, v string) string { x.ID = v; return x.ID }
var _ = func(x *flow.Flow, v time.Duration) time.Duration { x.Retention = v; return x.Retention }
var _ = func(x *flow.Flow, v []flow.Step) []flow.Step { x.Steps = v; return x.Steps }
var _ func(ctx context.Context, c *queue.Client, id string) (flow.Info, error) = flow.Get
var _ flow.Info
var _ = func(x *flow.Info, v string) string { x.ID = v; return x.ID }
var _ = func(x *flow.Info, v time.Time) time.Time { x.StartedAt = v; return x.StartedAt }
var _ = func(x *flow.Info, v time.Time) time.Time { x.FinishedAt = v; return x.FinishedAt }
var _ = func(x *flow.Info, v bool) bool { x.Cancelling = v; return x.Cancelling }
var _ flow.Input[int]
var _ = func(x *flow.Input[int], v int) int { x.Index = v; return x.Index }
var _ = func(x *flow.Input[int], v string) string { x.ID = v; return x.ID }
var _ = func(x *flow.Input[int], v flow.State) flow.State { x.State = v; return x.State }
var _ = func(x *flow.Input[int], v int) int { x.Result = v; return x.Result }
var _ = func(x *flow.Input[int], v string) string { x.Error = v; return x.Error }
var _ func(name string, kind queue.Kind[int], in int, o ...queue.JobOptions) flow.Step = flow.Job[int]
var _ flow.JobInfo
var _ = func(x *flow.JobInfo, v string) string { x.Step = v; return x.Step }
var _ = func(x *flow.JobInfo, v int) int { x.Index = v; return x.Index }
var _ = func(x *flow.JobInfo, v string) string { x.ID = v; return x.ID }
var _ = func(x *flow.JobInfo, v []byte) []byte { x.Result = v; return x.Result }
var _ = func(x *flow.JobInfo, v string) string { x.Error = v; return x.Error }
var _ func(ctx context.Context, c *queue.Client, id string, step string) iter.Seq2[flow.JobInfo, error] = flow.Jobs
var _ func(ctx context.Context, c *queue.Client, state flow.State) iter.Seq2[flow.Info, error] = flow.List
var _ func(ctx context.Context, c *queue.Client, id string) error = flow.Remove
var _ func(ctx context.Context, j flow.Attempt, step string) (out int, err error) = flow.Result[int]
var _ func(ctx context.Context, j flow.Attempt, step string) iter.Seq2[flow.Input[int], error] = flow.Results[int]
var _ func(ctx context.Context, c *queue.Client, id string) error = flow.Retry
var _ func(ctx context.Context, c *queue.Client, f flow.Flow) (string, error) = flow.Start
var _ flow.State
var _ flow.Step
var _ func(*flow.Step, ...string) flow.Step = (*flow.Step).AddsTo
var _ func(*flow.Step, ...string) flow.Step = (*flow.Step).After
var _ func(*flow.Step, ...string) flow.Step = (*flow.Step).Inputs
var _ func(*flow.Step, flow.State) flow.Step = (*flow.Step).When
var _ flow.StepInfo
var _ = func(x *flow.StepInfo, v string) string { x.Name = v; return x.Name }
var _ = func(x *flow.StepInfo, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *flow.StepInfo, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *flow.StepInfo, v []string) []string { x.After = v; return x.After }
var _ = func(x *flow.StepInfo, v []string) []string { x.Inputs = v; return x.Inputs }
var _ = func(x *flow.StepInfo, v []string) []string { x.AddsTo = v; return x.AddsTo }
var _ = func(x *flow.StepInfo, v bool) bool { x.Batch = v; return x.Batch }
var _ = func(x *flow.StepInfo, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *flow.StepInfo, v int) int { x.Completed = v; return x.Completed }
var _ = func(x *flow.StepInfo, v int) int { x.Failed = v; return x.Failed }
var _ = func(x *flow.StepInfo, v string) string { x.WaitsFor = v; return x.WaitsFor }
var _ func(ctx context.Context, c *queue.Client, id string) (flow.Info, error) = flow.Wait

const _ = outbox.DefaultTable

var _ outbox.Dialect
var _ outbox.Execer
var _ outbox.Execer = (interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
})(nil)
var _ interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
} = (outbox.Execer)(nil)

const _ outbox.Dialect = outbox.MySQL

var _ func(db *sql.DB, t outbox.Table, client *queue.Client, o outbox.RelayOptions) (*outbox.Relay, error) = outbox.NewRelay

const _ outbox.Dialect = outbox.Postgres

var _ outbox.Relay
var _ func(*outbox.Relay, context.Context) error = (*outbox.Relay).Flush
var _ func(*outbox.Relay) queue.OutboxInfo = (*outbox.Relay).Info
var _ func(*outbox.Relay, context.Context) error = (*outbox.Relay).Run
var _ func(*outbox.Relay) = (*outbox.Relay).Wake
var _ outbox.RelayOptions
var _ = func(x *outbox.RelayOptions, v string) string { x.Name = v; return x.Name }
var _ = func(x *outbox.RelayOptions, v time.Duration) time.Duration { x.Poll = v; return x.Poll }
var _ = func(x *outbox.RelayOptions, v int) int { x.Replicas = v; return x.Replicas }
var _ = func(x *outbox.RelayOptions, v *slog.Logger) *slog.Logger { x.Logger = v; return x.Logger }
var _ = func(x *outbox.RelayOptions, v zerolog.Logger) zerolog.Logger { x.Log = v; return x.Log }
var _ outbox.RowError
var _ = func(x *outbox.RowError, v int64) int64 { x.Seq = v; return x.Seq }
var _ = func(x *outbox.RowError, v string) string { x.Error = v; return x.Error }

const _ outbox.Dialect = outbox.SQLite

var _ outbox.Statement
var _ = func(x *outbox.Statement, v string) string { x.SQL = v; return x.SQL }
var _ = func(x *outbox.Statement, v []any) []any { x.Args = v; return x.Args }
var _ = func(x *outbox.Statement, v []string) []string { x.IDs = v; return x.IDs }
var _ outbox.Status
var _ = func(x *outbox.Status, v int64) int64 { x.Pending = v; return x.Pending }
var _ = func(x *outbox.Status, v int64) int64 { x.OldestMS = v; return x.OldestMS }
var _ = func(x *outbox.Status, v int64) int64 { x.Bad = v; return x.Bad }
var _ = func(x *outbox.Status, v []outbox.RowError) []outbox.RowError { x.Errors = v; return x.Errors }
var _ outbox.Table
var _ = func(x *outbox.Table, v outbox.Dialect) outbox.Dialect { x.Dialect = v; return x.Dialect }
var _ = func(x *outbox.Table, v string) string { x.Name = v; return x.Name }
var _ = func(x *outbox.Table, v int) int { x.MaxPayload = v; return x.MaxPayload }
var _ func(*outbox.Table, context.Context, *sql.DB) error = (*outbox.Table).Check
var _ func(*outbox.Table, context.Context, outbox.Execer, ...queue.Request) (ids []string, err error) = (*outbox.Table).Enqueue
var _ func(*outbox.Table, ...queue.Request) (outbox.Statement, error) = (*outbox.Table).Insert
var _ func(*outbox.Table, context.Context, ...queue.Request) (outbox.Statement, error) = (*outbox.Table).InsertContext
var _ func(*outbox.Table) (string, error) = (*outbox.Table).Schema
var _ func(*outbox.Table, context.Context, *sql.DB) (outbox.Status, error) = (*outbox.Table).Status

// Release 1.5.

var _ queue.BreakerInfo
var _ = func(x *queue.BreakerInfo, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.BreakerInfo, v string) string { x.Worker = v; return x.Worker }
var _ = func(x *queue.BreakerInfo, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.BreakerInfo, v string) string { x.Error = v; return x.Error }
var _ = func(x *queue.BreakerInfo, v time.Time) time.Time { x.Since = v; return x.Since }
var _ = func(x *queue.BreakerInfo, v bool) bool { x.Open = v; return x.Open }
var _ = func(x *queue.BreakerInfo, v int) int { x.Others = v; return x.Others }
var _ = func(x *queue.BreakerInfo, v bool) bool { x.CompletedElsewhere = v; return x.CompletedElsewhere }
var _ func(*queue.Claim, context.Context, string, any) (found bool, err error) = (*queue.Claim).Load
var _ func(*queue.Claim, context.Context, string, any) error = (*queue.Claim).Save
var _ func(*queue.Claim, context.Context, string, time.Duration, any) (came bool, err error) = (*queue.Claim).WaitFor
var _ func(*queue.Client, context.Context, string) error = (*queue.Client).CreateQueue
var _ func(*queue.Client, context.Context, string, int) error = (*queue.Client).LimitCapacity
var _ func(*queue.Client, context.Context, string, int) error = (*queue.Client).LimitDead
var _ func(*queue.Client, queue.EnqueueHook) = (*queue.Client).OnEnqueue
var _ func(*queue.Client, context.Context, string, ...string) error = (*queue.Client).ResetLimits
var _ func(*queue.Client, context.Context, string, queue.Filter, queue.RetryOptions) iter.Seq2[queue.Progress, error] = (*queue.Client).RetryAllWith
var _ func(*queue.Client, context.Context, string, []string, queue.RetryOptions) []queue.Result = (*queue.Client).RetryWith
var _ func(*queue.Client, context.Context, *queue.Request) = (*queue.Client).RunHooks
var _ func(*queue.Client, context.Context, string, queue.State, queue.Filter) iter.Seq2[queue.Record, error] = (*queue.Client).Search
var _ func(*queue.Client, context.Context, string, queue.Limits) error = (*queue.Client).SetLimits
var _ func(*queue.Client, context.Context, string, time.Duration) error = (*queue.Client).SetRetention
var _ func(*queue.Client, context.Context, string, string, string, any) error = (*queue.Client).Signal
var _ queue.DeclaredLimit
var _ = func(x *queue.DeclaredLimit, v string) string { x.Setting = v; return x.Setting }
var _ = func(x *queue.DeclaredLimit, v string) string { x.App = v; return x.App }
var _ = func(x *queue.DeclaredLimit, v string) string { x.Declared = v; return x.Declared }
var _ = func(x *queue.DeclaredLimit, v string) string { x.Effective = v; return x.Effective }
var _ func(*queue.DeclaredLimit) bool = (*queue.DeclaredLimit).Overridden
var _ queue.EnqueueHook
var _ error = queue.ErrMove
var _ error = queue.ErrQueueFull
var _ = func(x *queue.Exchange, v int) int { x.Ahead = v; return x.Ahead }
var _ = func(x *queue.Exchange, v []string) []string { x.NotAhead = v; return x.NotAhead }
var _ = func(x *queue.Filter, v string) string { x.Payload = v; return x.Payload }
var _ = func(x *queue.Filter, v queue.Meta) queue.Meta { x.Meta = v; return x.Meta }
var _ = func(x *queue.Filter, v func(queue string) (since time.Duration, until time.Duration)) func(queue string) (since time.Duration, until time.Duration) {
	x.Shift = v
	return x.Shift
}
var _ = func(x *queue.GroupInfo, v string) string { x.NoRetry = v; return x.NoRetry }
var _ = func(x *queue.GroupInfo, v bool) bool { x.NoRoom = v; return x.NoRoom }
var _ func(*queue.Info, context.Context, string, any) (found bool, err error) = (*queue.Info).Load
var _ func(*queue.Info, context.Context, string, any) error = (*queue.Info).Save
var _ func(*queue.Info, context.Context, string, time.Duration, any) (came bool, err error) = (*queue.Info).WaitFor
var _ func(*queue.Job[int], context.Context, string, any) (found bool, err error) = (*queue.Job[int]).Load
var _ func(*queue.Job[int], context.Context, string, any) error = (*queue.Job[int]).Save
var _ func(*queue.Job[int], context.Context, string, time.Duration, any) (came bool, err error) = (*queue.Job[int]).WaitFor
var _ = func(x *queue.JobOptions, v queue.Meta) queue.Meta { x.Meta = v; return x.Meta }
var _ func(*queue.Kind[int]) queue.JobOptions = (*queue.Kind[int]).Options
var _ queue.Limits
var _ = func(x *queue.Limits, v *int) *int { x.Active = v; return x.Active }
var _ = func(x *queue.Limits, v *int) *int { x.GroupActive = v; return x.GroupActive }
var _ = func(x *queue.Limits, v *int) *int { x.Capacity = v; return x.Capacity }
var _ = func(x *queue.Limits, v *int) *int { x.DeadLimit = v; return x.DeadLimit }
var _ = func(x *queue.Limits, v *time.Duration) *time.Duration { x.Retention = v; return x.Retention }
var _ = func(x *queue.LogMove, v int64) int64 { x.Number = v; return x.Number }
var _ = func(x *queue.LogMove, v string) string { x.Sum = v; return x.Sum }
var _ queue.Meta
var _ func(*queue.Meta, string) string = (*queue.Meta).Get
var _ func(*queue.Meta, []byte) error = (*queue.Meta).GobDecode
var _ func(*queue.Meta) ([]byte, error) = (*queue.Meta).GobEncode
var _ func(*queue.Meta) bool = (*queue.Meta).IsZero
var _ func(*queue.Meta) map[string]string = (*queue.Meta).Map
var _ func(*queue.Meta) ([]byte, error) = (*queue.Meta).MarshalJSON
var _ func(*queue.Meta) string = (*queue.Meta).String
var _ func(*queue.Meta, []byte) error = (*queue.Meta).UnmarshalJSON
var _ func(pairs map[string]string) queue.Meta = queue.MetaOf
var _ = func(x *queue.NodeInfo, v map[string]map[string]string) map[string]map[string]string {
	x.Limits = v
	return x.Limits
}
var _ = func(x *queue.NodeInfo, v []queue.BreakerInfo) []queue.BreakerInfo { x.Breakers = v; return x.Breakers }
var _ = func(x *queue.NodeInfo, v map[string]string) map[string]string {
	x.BreakerModes = v
	return x.BreakerModes
}
var _ = func(x *queue.OutboxInfo, v string) string { x.Warning = v; return x.Warning }
var _ = func(x *queue.OutboxInfo, v string) string { x.FullQueue = v; return x.FullQueue }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.Held = v; return x.Held }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.HeldMS = v; return x.HeldMS }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.Reserved = v; return x.Reserved }
var _ = func(x *queue.OutboxInfo, v int64) int64 { x.Duplicates = v; return x.Duplicates }
var _ queue.Outcome
var _ func(*queue.Outcome) string = (*queue.Outcome).String
var _ func(err error) (outcome queue.Outcome, delay time.Duration) = queue.OutcomeOf
var _ func(queue string, key string) string = queue.Partition
var _ = func(x *queue.QueueInfo, v time.Time) time.Time { x.RefusedAt = v; return x.RefusedAt }
var _ = func(x *queue.QueueInfo, v time.Duration) time.Duration {
	x.OldestThrottled = v
	return x.OldestThrottled
}
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Lanes = v; return x.Lanes }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.MaxLanes = v; return x.MaxLanes }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Unsorted = v; return x.Unsorted }
var _ = func(x *queue.QueueInfo, v bool) bool { x.NoFreeLane = v; return x.NoFreeLane }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.Capacity = v; return x.Capacity }
var _ = func(x *queue.QueueInfo, v int64) int64 { x.DeadLimit = v; return x.DeadLimit }
var _ = func(x *queue.QueueInfo, v time.Duration) time.Duration { x.Retention = v; return x.Retention }

const _ = queue.ReasonInterrupted

var _ = func(x *queue.Record, v string) string { x.PayloadStart = v; return x.PayloadStart }
var _ = func(x *queue.Record, v []queue.Failure) []queue.Failure { x.Interruptions = v; return x.Interruptions }
var _ = func(x *queue.Record, v queue.Meta) queue.Meta { x.Meta = v; return x.Meta }
var _ = func(x *queue.Record, v queue.Saved) queue.Saved { x.Saved = v; return x.Saved }
var _ = func(x *queue.Record, v string) string { x.WaitsFor = v; return x.WaitsFor }
var _ queue.RetryOptions
var _ = func(x *queue.RetryOptions, v time.Duration) time.Duration { x.Over = v; return x.Over }
var _ = func(x *queue.RetryOptions, v *int) *int { x.Priority = v; return x.Priority }
var _ = func(x *queue.RetryOptions, v bool) bool { x.FromStart = v; return x.FromStart }
var _ queue.Saved
var _ = func(x *queue.Saved, v map[string]json.RawMessage) map[string]json.RawMessage {
	x.Values = v
	return x.Values
}
var _ = func(x *queue.Saved, v map[string]json.RawMessage) map[string]json.RawMessage {
	x.Signals = v
	return x.Signals
}
var _ = func(x *queue.Saved, v map[string]time.Time) map[string]time.Time { x.Waits = v; return x.Waits }
var _ func(*queue.Saved) map[string]json.RawMessage = (*queue.Saved).All
var _ = func(x *queue.ScheduleInfo, v string) string { x.SyncedBy = v; return x.SyncedBy }
var _ func(*queue.Served, string, string) *queue.BreakerInfo = (*queue.Served).Breaker
var _ func(*queue.Settlement) bool = (*queue.Settlement).IsFailure
var _ = func(x *queue.Totals, v int64) int64 { x.Refused = v; return x.Refused }
var _ = func(x *queue.Totals, v int64) int64 { x.DroppedYoung = v; return x.DroppedYoung }
var _ = func(x *queue.Trimmed, v int) int { x.Young = v; return x.Young }

const _ queue.Wait = queue.WaitsForBreaker
const _ queue.Wait = queue.WaitsForSignal
const _ = history.Came
const _ = history.Capacity
const _ = history.Expire

var _ func(dir string, node string) string = history.FailingFile
var _ = func(x *history.Final, v map[string]history.QueueFinal) map[string]history.QueueFinal {
	x.Queues = v
	return x.Queues
}
var _ = func(x *history.Final, v map[string]history.FlowFinal) map[string]history.FlowFinal {
	x.Flows = v
	return x.Flows
}
var _ = func(x *history.Final, v []string) []string { x.Losses = v; return x.Losses }
var _ = func(x *history.Final, v []string) []string { x.Problems = v; return x.Problems }
var _ = func(x *history.FlowFinal, v map[string]history.StepFinal) map[string]history.StepFinal {
	x.Steps = v
	return x.Steps
}

const _ = history.Full
const _ = history.GivenBack
const _ = history.HeldAhead

var _ = func(x *history.History, v []history.FaultEvent) []history.FaultEvent {
	x.FaultEvents = v
	return x.FaultEvents
}
var _ = func(x *history.History, v []history.Usage) []history.Usage { x.Usage = v; return x.Usage }

const _ = history.ItemDone

var _ func(key string) time.Duration = history.KeptFor

const _ = history.Loaded

var _ = func(x *history.Loss, v bool) bool { x.Announced = v; return x.Announced }
var _ = func(x *history.Mark, v int) int { x.Item = v; return x.Item }
var _ = func(x *history.Mark, v int) int { x.Items = v; return x.Items }
var _ = func(x *history.Move, v int64) int64 { x.Number = v; return x.Number }
var _ = func(x *history.Move, v string) string { x.Sum = v; return x.Sum }

const _ = history.NewValue
const _ = history.NodeFiles
const _ = history.NodeGoroutines
const _ = history.NodeHeap
const _ = history.NodeMemory
const _ = history.NodeSeries

var _ = func(x *history.QueueFinal, v []string) []string { x.Saved = v; return x.Saved }

const _ = history.RedisKeys
const _ = history.RedisMemory

var _ history.ResumeWork
var _ = func(x *history.ResumeWork, v int) int { x.Signalled = v; return x.Signalled }
var _ = func(x *history.ResumeWork, v int) int { x.TimingOut = v; return x.TimingOut }
var _ = func(x *history.ResumeWork, v int) int { x.Items = v; return x.Items }
var _ = func(x *history.ResumeWork, v int) int { x.Stuck = v; return x.Stuck }
var _ = func(x *history.Run, v int) int { x.OldFormat = v; return x.OldFormat }

const _ = history.SaveValue
const _ = history.Saved

var _ = func(x *history.Settings, v bool) bool { x.Reloads = v; return x.Reloads }
var _ = func(x *history.Settings, v bool) bool { x.Soak = v; return x.Soak }
var _ = func(x *history.Settings, v int) int { x.PullAhead = v; return x.PullAhead }

const _ = history.Signal
const _ = history.Signalled
const _ = history.TimedOut

var _ history.Usage
var _ = func(x *history.Usage, v int64) int64 { x.T = v; return x.T }
var _ = func(x *history.Usage, v map[string]float64) map[string]float64 { x.Amounts = v; return x.Amounts }
var _ = func(x *history.Usage, v map[string]float64) map[string]float64 { x.Keys = v; return x.Keys }

const _ = history.UsageFile
const _ = history.Wait
const _ = history.Wake

var _ = func(x *history.Work, v string) string { x.GroupedQueue = v; return x.GroupedQueue }
var _ = func(x *history.Work, v string) string { x.LimitedQueue = v; return x.LimitedQueue }
var _ = func(x *history.Work, v history.ResumeWork) history.ResumeWork { x.Resume = v; return x.Resume }
var _ func(*history.Work, string) bool = (*history.Work).HasGroups

const _ = life.Active
const _ = life.Attempts
const _ = life.Cancelled
const _ = life.Cancelling
const _ = life.Capacity
const _ = life.Cluster
const _ = life.Completed
const _ = life.Condemned
const _ = life.Dead
const _ = life.Delayed
const _ = life.Early
const _ = life.Epoch
const _ = life.Final
const _ = life.Gone
const _ = life.Graceful
const _ = life.Hold
const _ = life.Hole

var _ life.Job
var _ = func(x *life.Job, v string) string { x.Place = v; return x.Place }
var _ = func(x *life.Job, v int) int { x.Spent = v; return x.Spent }
var _ = func(x *life.Job, v int) int { x.Stalls = v; return x.Stalls }
var _ = func(x *life.Job, v int) int { x.Free = v; return x.Free }
var _ = func(x *life.Job, v bool) bool { x.Stalled = v; return x.Stalled }
var _ = func(x *life.Job, v int) int { x.Max = v; return x.Max }
var _ = func(x *life.Job, v int64) int64 { x.Due = v; return x.Due }
var _ = func(x *life.Job, v int64) int64 { x.Until = v; return x.Until }
var _ = func(x *life.Job, v int64) int64 { x.Fence = v; return x.Fence }
var _ = func(x *life.Job, v string) string { x.Session = v; return x.Session }
var _ = func(x *life.Job, v bool) bool { x.Marked = v; return x.Marked }
var _ = func(x *life.Job, v bool) bool { x.Unserved = v; return x.Unserved }
var _ = func(x *life.Job, v bool) bool { x.Replaced = v; return x.Replaced }
var _ = func(x *life.Job, v string) string { x.Key = v; return x.Key }
var _ = func(x *life.Job, v string) string { x.Beside = v; return x.Beside }
var _ func(*life.Job) string = (*life.Job).Kept
var _ func(*life.Job) bool = (*life.Job).Over
var _ func(workers int) *life.Space = life.New

const _ = life.Nowhere
const _ = life.Phantom
const _ = life.Place

var _ life.Queue
var _ func(*life.Queue) bool = (*life.Queue).Blind
var _ func(*life.Queue, string) life.Job = (*life.Queue).Job
var _ func(*life.Queue) iter.Seq2[string, life.Job] = (*life.Queue).Jobs
var _ func(*life.Queue) queue.Totals = (*life.Queue).Totals

const _ = life.Repair
const _ = life.Settlement
const _ = life.Slots

var _ life.Space
var _ = func(x *life.Space, v map[int64]bool) map[int64]bool { x.OldEpochs = v; return x.OldEpochs }
var _ func(*life.Space, history.Step) []life.Violation = (*life.Space).Apply
var _ func(*life.Space, string) *life.Queue = (*life.Space).Queue

const _ = life.Ticks
const _ = life.Turns
const _ = life.Unique

var _ life.Violation
var _ = func(x *life.Violation, v string) string { x.Rule = v; return x.Rule }
var _ = func(x *life.Violation, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *life.Violation, v string) string { x.ID = v; return x.ID }
var _ = func(x *life.Violation, v int64) int64 { x.Index = v; return x.Index }
var _ = func(x *life.Violation, v string) string { x.Text = v; return x.Text }
var _ func(*life.Violation) string = (*life.Violation).String

const _ = life.Waiting
const _ = check.Ahead
const _ = check.Announced
const _ = check.Breaker
const _ = check.Capacity
const _ = check.CrashesKept
const _ = check.CrashesReset
const _ = check.EndedWaits
const _ = check.FailingNodes
const _ = check.FreezesAhead
const _ = check.FullElections
const _ = check.FullQueues
const _ = check.FullStarts
const _ = check.GivenBack
const _ = check.Grew
const _ = check.Growth
const _ = check.HeldAhead
const _ = check.ItemsRepeated
const _ = check.KillsAhead
const _ = check.LateSignals
const _ = check.LimitsAhead
const _ = check.MovedJobs
const _ = check.RacingSignals
const _ = check.RefusedSaves
const _ = check.RepeatedWaits
const _ = check.Resume
const _ = check.ResumedJobs

var _ []struct {
	Name     string
	Sentence string
} = check.Rules

const _ = check.Saves
const _ = check.Signals
const _ = check.StopsAhead
const _ = check.WakingSignals

var _ process.Child
var _ func(*process.Child) <-chan struct{} = (*process.Child).Ended
var _ func(*process.Child) error = (*process.Child).Err
var _ func(*process.Child) bool = (*process.Child).HasEnded
var _ func(*process.Child) = (*process.Child).Kill
var _ func(*process.Child) string = (*process.Child).Log
var _ func(*process.Child, int) string = (*process.Child).LogTail
var _ func(*process.Child) string = (*process.Child).Name
var _ func(*process.Child) int = (*process.Child).PID
var _ func(*process.Child) = (*process.Child).Pause
var _ func(*process.Child) (resume func()) = (*process.Child).PauseAll
var _ func(*process.Child) = (*process.Child).Resume
var _ func(*process.Child) = (*process.Child).Term
var _ func(*process.Child) = (*process.Child).TermCommand
var _ process.Command
var _ = func(x *process.Command, v string) string { x.Name = v; return x.Name }
var _ = func(x *process.Command, v string) string { x.Program = v; return x.Program }
var _ = func(x *process.Command, v []string) []string { x.Args = v; return x.Args }
var _ = func(x *process.Command, v []string) []string { x.Env = v; return x.Env }
var _ = func(x *process.Command, v string) string { x.Dir = v; return x.Dir }
var _ process.Group
var _ func(*process.Group, string, ...string) (run func() error, err error) = (*process.Group).AddCleanup
var _ func(*process.Group) error = (*process.Group).Close
var _ func(*process.Group) string = (*process.Group).Dir
var _ func(*process.Group) string = (*process.Group).LogTails
var _ func(*process.Group) (end func()) = (*process.Group).OwnDescendants
var _ func(*process.Group, process.Command) (*process.Child, error) = (*process.Group).Start
var _ func(name string, g *process.Group, command func() process.Command, failed func(error)) *process.Service = process.NewService
var _ func(o process.Options) (_ *process.Group, err error) = process.Open
var _ process.Options
var _ = func(x *process.Options, v string) string { x.Name = v; return x.Name }
var _ = func(x *process.Options, v string) string { x.Dir = v; return x.Dir }
var _ process.Service
var _ func(*process.Service) = (*process.Service).Close
var _ func(*process.Service) <-chan struct{} = (*process.Service).Ended
var _ func(*process.Service) = (*process.Service).Kill
var _ func(*process.Service) string = (*process.Service).Name
var _ func(*process.Service) int = (*process.Service).PID
var _ func(*process.Service) = (*process.Service).Pause
var _ func(*process.Service) = (*process.Service).Resume
var _ func(*process.Service) bool = (*process.Service).Running
var _ func(*process.Service, context.Context) error = (*process.Service).Start
var _ func(*process.Service) = (*process.Service).Term
var _ func(ctx context.Context, source string, dir string, program string, files map[string][]byte) error = faultcluster.Build
var _ faultcluster.Cluster
var _ func(*faultcluster.Cluster) (token string, nodes []string) = (*faultcluster.Cluster).API
var _ func(*faultcluster.Cluster) error = (*faultcluster.Cluster).Close
var _ func(*faultcluster.Cluster, context.Context) error = (*faultcluster.Cluster).End
var _ func(*faultcluster.Cluster, string, []string) = (*faultcluster.Cluster).Extend
var _ func(*faultcluster.Cluster, []queue.NodeInfo) error = (*faultcluster.Cluster).Healthy
var _ func(*faultcluster.Cluster) string = (*faultcluster.Cluster).Host
var _ func(*faultcluster.Cluster) *faultcluster.Links = (*faultcluster.Cluster).Links
var _ func(*faultcluster.Cluster) []*faultcluster.Node = (*faultcluster.Cluster).Nodes
var _ func(*faultcluster.Cluster, context.Context) (err error) = (*faultcluster.Cluster).Open
var _ func(*faultcluster.Cluster, string) = (*faultcluster.Cluster).Reload
var _ func(*faultcluster.Cluster, string, bool) error = (*faultcluster.Cluster).SetFailing
var _ func(*faultcluster.Cluster, context.Context) error = (*faultcluster.Cluster).Start
var _ func(*faultcluster.Cluster, context.Context, *queue.Client) error = (*faultcluster.Cluster).WaitHealthy
var _ faultcluster.Link
var _ = func(x *faultcluster.Link, v float64) float64 { x.Drop = v; return x.Drop }
var _ = func(x *faultcluster.Link, v float64) float64 { x.Duplicate = v; return x.Duplicate }
var _ = func(x *faultcluster.Link, v time.Duration) time.Duration { x.Delay = v; return x.Delay }
var _ = func(x *faultcluster.Link, v time.Duration) time.Duration { x.Jitter = v; return x.Jitter }
var _ faultcluster.Links
var _ func(*faultcluster.Links, string, string, faultcluster.Link) error = (*faultcluster.Links).Set
var _ func(s faultcluster.Spec) (*faultcluster.Cluster, error) = faultcluster.New
var _ faultcluster.Node
var _ = func(x *faultcluster.Node, v *process.Service) *process.Service { x.Service = v; return x.Service }
var _ func(*faultcluster.Node) = (*faultcluster.Node).Close
var _ func(*faultcluster.Node) <-chan struct{} = (*faultcluster.Node).Ended
var _ func(*faultcluster.Node) = (*faultcluster.Node).Kill
var _ func(*faultcluster.Node) string = (*faultcluster.Node).Name
var _ func(*faultcluster.Node) int = (*faultcluster.Node).PID
var _ func(*faultcluster.Node) = (*faultcluster.Node).Pause
var _ func(*faultcluster.Node) error = (*faultcluster.Node).Plug
var _ func(*faultcluster.Node) = (*faultcluster.Node).Resume
var _ func(*faultcluster.Node) bool = (*faultcluster.Node).Running
var _ func(*faultcluster.Node, context.Context) error = (*faultcluster.Node).Start
var _ func(*faultcluster.Node) = (*faultcluster.Node).Term
var _ func(*faultcluster.Node) error = (*faultcluster.Node).Unplug
var _ func(dir string, files map[string][]byte) (string, error) = faultcluster.Overlay
var _ func(ctx context.Context, dir string) (string, error) = faultcluster.Skewed
var _ func(ctx context.Context) (file string, text []byte, err error) = faultcluster.SkewedTime
var _ func(ctx context.Context) (string, error) = faultcluster.Sources
var _ faultcluster.Spec
var _ = func(x *faultcluster.Spec, v *process.Group) *process.Group { x.Group = v; return x.Group }
var _ = func(x *faultcluster.Spec, v string) string { x.Kelpie = v; return x.Kelpie }
var _ = func(x *faultcluster.Spec, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *faultcluster.Spec, v string) string { x.Prefix = v; return x.Prefix }
var _ = func(x *faultcluster.Spec, v func(node int) string) func(node int) string {
	x.RedisURL = v
	return x.RedisURL
}
var _ = func(x *faultcluster.Spec, v history.Settings) history.Settings { x.Settings = v; return x.Settings }
var _ = func(x *faultcluster.Spec, v uint64) uint64 { x.Seed = v; return x.Seed }
var _ = func(x *faultcluster.Spec, v bool) bool { x.Netns = v; return x.Netns }
var _ = func(x *faultcluster.Spec, v map[int]time.Duration) map[int]time.Duration { x.Skew = v; return x.Skew }
var _ = func(x *faultcluster.Spec, v string) string { x.Skewed = v; return x.Skewed }
var _ = func(x *faultcluster.Spec, v int) int { x.OldNodes = v; return x.OldNodes }
var _ = func(x *faultcluster.Spec, v string) string { x.OldKelpie = v; return x.OldKelpie }
var _ = func(x *faultcluster.Spec, v func(name string, err error)) func(name string, err error) {
	x.Lost = v
	return x.Lost
}
var _ = func(x *redisserver.ClusterOptions, v redisserver.Options) redisserver.Options {
	x.Options = v
	return x.Options
}
var _ = func(x *redisserver.ClusterOptions, v time.Duration) time.Duration {
	x.NodeTimeout = v
	return x.NodeTimeout
}
var _ = func(x *redisserver.ClusterOptions, v func(i int, o *redisserver.Options) error) func(i int, o *redisserver.Options) error {
	x.Each = v
	return x.Each
}
var _ proxy.Action
var _ proxy.Aimed
var _ func(*proxy.Aimed) = (*proxy.Aimed).Cancel
var _ func(*proxy.Aimed) <-chan struct{} = (*proxy.Aimed).Done
var _ func(*proxy.Aimed) int = (*proxy.Aimed).Hits
var _ func(*proxy.Aimed) []string = (*proxy.Aimed).Replies

const _ proxy.Action = proxy.DropReply
const _ proxy.Action = proxy.Hold
const _ proxy.Action = proxy.Late
const _ proxy.Action = proxy.LateCopy

var _ func(addr string, upstream func() string, names *proxy.Names) (*proxy.Proxy, error) = proxy.Listen

const _ proxy.Action = proxy.Lose

var _ proxy.Names
var _ func(known map[string]string) *proxy.Names = proxy.NewNames
var _ proxy.Proxy
var _ = func(x *proxy.Proxy, v func(name string, args []string)) func(name string, args []string) {
	x.Before = v
	return x.Before
}
var _ func(*proxy.Proxy) string = (*proxy.Proxy).Addr
var _ func(*proxy.Proxy, proxy.Shot) *proxy.Aimed = (*proxy.Proxy).Aim
var _ func(*proxy.Proxy) = (*proxy.Proxy).Cut
var _ func(*proxy.Proxy) error = (*proxy.Proxy).Mend
var _ func(*proxy.Proxy, context.Context) error = (*proxy.Proxy).Run
var _ func(*proxy.Proxy, proxy.Way) = (*proxy.Proxy).SetDown
var _ func(*proxy.Proxy, proxy.Way) = (*proxy.Proxy).SetUp
var _ proxy.Shot
var _ = func(x *proxy.Shot, v string) string { x.Script = v; return x.Script }
var _ = func(x *proxy.Shot, v func(args []string) bool) func(args []string) bool { x.If = v; return x.If }
var _ = func(x *proxy.Shot, v int) int { x.Nth = v; return x.Nth }
var _ = func(x *proxy.Shot, v int) int { x.Times = v; return x.Times }
var _ = func(x *proxy.Shot, v proxy.Action) proxy.Action { x.Do = v; return x.Do }
var _ = func(x *proxy.Shot, v time.Duration) time.Duration { x.Delay = v; return x.Delay }
var _ proxy.Way
var _ = func(x *proxy.Way, v bool) bool { x.Blocked = v; return x.Blocked }
var _ = func(x *proxy.Way, v bool) bool { x.Lost = v; return x.Lost }
var _ = func(x *proxy.Way, v time.Duration) time.Duration { x.Delay = v; return x.Delay }

const _ = fault.All
const _ = fault.AtRedis

var _ func(f history.Fault) error = fault.Check
var _ func(name string) (fault.Kind, bool) = fault.Find
var _ fault.GossipLinks
var _ fault.GossipLinks = (interface {
	Set(from string, to string, l faultcluster.Link) error
})(nil)
var _ interface {
	Set(from string, to string, l faultcluster.Link) error
} = (fault.GossipLinks)(nil)
var _ fault.Handlers
var _ fault.Handlers = (interface {
	Reload(node string)
	SetFailing(node string, failing bool) error
})(nil)
var _ interface {
	Reload(node string)
	SetFailing(node string, failing bool) error
} = (fault.Handlers)(nil)

const _ = fault.Holder

var _ func(ctx context.Context, w *fault.World, f history.Fault) error = fault.Inject
var _ fault.Kind
var _ = func(x *fault.Kind, v string) string { x.Name = v; return x.Name }
var _ = func(x *fault.Kind, v string) string { x.Says = v; return x.Says }
var _ = func(x *fault.Kind, v []string) []string { x.Aims = v; return x.Aims }
var _ = func(x *fault.Kind, v []string) []string { x.Needs = v; return x.Needs }
var _ func() []fault.Kind = fault.Kinds

const _ = fault.Netns

var _ fault.NetworkCable
var _ fault.NetworkCable = (interface {
	Plug() error
	Unplug() error
})(nil)
var _ interface {
	Plug() error
	Unplug() error
} = (fault.NetworkCable)(nil)

const _ = fault.Operator
const _ = fault.Others
const _ = fault.OwnGossip
const _ = fault.OwnHandlers
const _ = fault.OwnLinks
const _ = fault.OwnRedis
const _ = fault.Pausing

var _ fault.Process
var _ fault.Process = (interface {
	Ended() <-chan struct{}
	Kill()
	Name() string
	PID() int
	Pause()
	Resume()
	Running() bool
	Start(ctx context.Context) error
	Term()
})(nil)
var _ interface {
	Ended() <-chan struct{}
	Kill()
	Name() string
	PID() int
	Pause()
	Resume()
	Running() bool
	Start(ctx context.Context) error
	Term()
} = (fault.Process)(nil)

const _ = fault.Producer
const _ = fault.Random

var _ fault.Redis
var _ fault.Redis = (interface {
	Busy(ctx context.Context, d time.Duration) error
	Disk(ctx context.Context, full bool) error
	FlushAll(ctx context.Context) error
	FlushScripts(ctx context.Context) error
	Full(ctx context.Context, on bool) error
	Kill()
	Pause()
	Reload(ctx context.Context, d time.Duration) error
	Restart(ctx context.Context) error
	Resume()
	Rollback(ctx context.Context) error
	Snapshot(ctx context.Context) error
})(nil)
var _ interface {
	Busy(ctx context.Context, d time.Duration) error
	Disk(ctx context.Context, full bool) error
	FlushAll(ctx context.Context) error
	FlushScripts(ctx context.Context) error
	Full(ctx context.Context, on bool) error
	Kill()
	Pause()
	Reload(ctx context.Context, d time.Duration) error
	Restart(ctx context.Context) error
	Resume()
	Rollback(ctx context.Context) error
	Snapshot(ctx context.Context) error
} = (fault.Redis)(nil)
var _ fault.RedisLink
var _ fault.RedisLink = (interface {
	Aim(s proxy.Shot) *proxy.Aimed
	Cut()
	Mend() error
	SetDown(w proxy.Way)
	SetUp(w proxy.Way)
})(nil)
var _ interface {
	Aim(s proxy.Shot) *proxy.Aimed
	Cut()
	Mend() error
	SetDown(w proxy.Way)
	SetUp(w proxy.Way)
} = (fault.RedisLink)(nil)

const _ = fault.Replicas
const _ = fault.Shards

var _ fault.Space
var _ fault.Space = (interface {
	HeldBy(ctx context.Context, queue string, session string) iter.Seq2[string, error]
	LimitCapacity(ctx context.Context, queue string, most int) error
	Nodes(ctx context.Context) ([]queue.NodeInfo, error)
})(nil)
var _ interface {
	HeldBy(ctx context.Context, queue string, session string) iter.Seq2[string, error]
	LimitCapacity(ctx context.Context, queue string, most int) error
	Nodes(ctx context.Context) ([]queue.NodeInfo, error)
} = (fault.Space)(nil)

const _ = fault.Sweeper
const _ = fault.Worker

var _ fault.World
var _ = func(x *fault.World, v []fault.Process) []fault.Process { x.Nodes = v; return x.Nodes }
var _ = func(x *fault.World, v []fault.Process) []fault.Process { x.Producers = v; return x.Producers }
var _ = func(x *fault.World, v []fault.Process) []fault.Process { x.Operators = v; return x.Operators }
var _ = func(x *fault.World, v []fault.Process) []fault.Process { x.Workers = v; return x.Workers }
var _ = func(x *fault.World, v fault.Handlers) fault.Handlers { x.Handlers = v; return x.Handlers }
var _ = func(x *fault.World, v map[string]fault.RedisLink) map[string]fault.RedisLink {
	x.Links = v
	return x.Links
}
var _ = func(x *fault.World, v fault.RedisLink) fault.RedisLink { x.ClientLink = v; return x.ClientLink }
var _ = func(x *fault.World, v fault.GossipLinks) fault.GossipLinks { x.Gossip = v; return x.Gossip }
var _ = func(x *fault.World, v map[string]fault.NetworkCable) map[string]fault.NetworkCable {
	x.Cables = v
	return x.Cables
}
var _ = func(x *fault.World, v fault.Redis) fault.Redis { x.Redis = v; return x.Redis }
var _ = func(x *fault.World, v func(ctx context.Context) error) func(ctx context.Context) error {
	x.Failover = v
	return x.Failover
}
var _ = func(x *fault.World, v *redisserver.Cluster) *redisserver.Cluster { x.Cluster = v; return x.Cluster }
var _ = func(x *fault.World, v fault.Space) fault.Space { x.Space = v; return x.Space }
var _ = func(x *fault.World, v history.Settings) history.Settings { x.Settings = v; return x.Settings }
var _ = func(x *fault.World, v func(history.FaultEvent)) func(history.FaultEvent) {
	x.Record = v
	return x.Record
}
var _ load.Act

const _ = load.ByCLI
const _ = load.ByLibrary
const _ = load.Cancel
const _ load.Act = load.Child
const _ load.Act = load.Discard

var _ func(op history.Op, id string, err error) history.Op = load.Ended

const _ = load.Enqueue
const _ = load.Exists
const _ load.Act = load.Fail

var _ load.Flow
var _ = func(x *load.Flow, v history.Graph) history.Graph { x.Graph = v; return x.Graph }
var _ = func(x *load.Flow, v string) string { x.ID = v; return x.ID }
var _ = func(x *load.Flow, v time.Duration) time.Duration { x.At = v; return x.At }
var _ = func(x *load.Flow, v []queue.Request) []queue.Request { x.Requests = v; return x.Requests }
var _ = func(x *load.Flow, v [][]load.Task) [][]load.Task { x.Tasks = v; return x.Tasks }
var _ = func(x *load.Flow, v []load.FlowCall) []load.FlowCall { x.Calls = v; return x.Calls }
var _ load.FlowCall
var _ = func(x *load.FlowCall, v string) string { x.Verb = v; return x.Verb }
var _ = func(x *load.FlowCall, v time.Duration) time.Duration { x.Pause = v; return x.Pause }
var _ []string = load.Groups

const _ load.Act = load.IgnoreContext

var _ load.Item
var _ = func(x *load.Item, v int) int { x.N = v; return x.N }
var _ = func(x *load.Item, v int) int { x.Producer = v; return x.Producer }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.At = v; return x.At }
var _ = func(x *load.Item, v string) string { x.Verb = v; return x.Verb }
var _ = func(x *load.Item, v string) string { x.By = v; return x.By }
var _ = func(x *load.Item, v int) int { x.Group = v; return x.Group }
var _ = func(x *load.Item, v int) int { x.Of = v; return x.Of }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.GiveUp = v; return x.GiveUp }
var _ = func(x *load.Item, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *load.Item, v string) string { x.ID = v; return x.ID }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.Delay = v; return x.Delay }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.Due = v; return x.Due }
var _ = func(x *load.Item, v int) int { x.Priority = v; return x.Priority }
var _ = func(x *load.Item, v int) int { x.Max = v; return x.Max }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.Timeout = v; return x.Timeout }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.Retention = v; return x.Retention }
var _ = func(x *load.Item, v queue.Backoff) queue.Backoff { x.Backoff = v; return x.Backoff }
var _ = func(x *load.Item, v load.Task) load.Task { x.Task = v; return x.Task }
var _ = func(x *load.Item, v string) string { x.Unique = v; return x.Unique }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.UniqueFor = v; return x.UniqueFor }
var _ = func(x *load.Item, v queue.State) queue.State { x.UniqueWhile = v; return x.UniqueWhile }
var _ = func(x *load.Item, v string) string { x.OnDuplicate = v; return x.OnDuplicate }
var _ = func(x *load.Item, v time.Duration) time.Duration { x.Expires = v; return x.Expires }
var _ = func(x *load.Item, v string) string { x.InGroup = v; return x.InGroup }
var _ = func(x *load.Item, v queue.Order) queue.Order { x.Order = v; return x.Order }
var _ queue.Kind[[]byte] = load.Kind

const _ = load.Limit
const _ load.Act = load.OK

var _ func(dir string, node string, jobs *queue.Client) (*load.Worker, error) = load.Open

const _ = load.OperatorName

var _ load.Options
var _ = func(x *load.Options, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *load.Options, v int) int { x.Number = v; return x.Number }
var _ = func(x *load.Options, v string) string { x.Redis = v; return x.Redis }
var _ = func(x *load.Options, v string) string { x.Prefix = v; return x.Prefix }
var _ = func(x *load.Options, v string) string { x.Kelpie = v; return x.Kelpie }
var _ = func(x *load.Options, v int) int { x.InFlight = v; return x.InFlight }

const _ load.Act = load.Overrun
const _ load.Act = load.Panic
const _ = load.Pause

var _ func(seed uint64, s history.Settings) []load.Item = load.Plan
var _ func(seed uint64, s history.Settings) []load.Flow = load.PlanFlows
var _ func(ctx context.Context, o load.Options) error = load.Produce
var _ func(stop context.Context, dir string, name string, nodes []string) error = load.Pull

const _ = load.Purge
const _ = load.Remove
const _ load.Act = load.RemoveSelf
const _ = load.Reschedule
const _ = load.Resume
const _ = load.Revive
const _ load.Act = load.Snooze

var _ load.Task
var _ = func(x *load.Task, v string) string { x.Op = v; return x.Op }
var _ = func(x *load.Task, v time.Duration) time.Duration { x.Run = v; return x.Run }
var _ = func(x *load.Task, v []load.Act) []load.Act { x.Acts = v; return x.Acts }
var _ = func(x *load.Task, v time.Duration) time.Duration { x.Nap = v; return x.Nap }
var _ = func(x *load.Task, v time.Duration) time.Duration { x.Hold = v; return x.Hold }
var _ = func(x *load.Task, v int) int { x.Children = v; return x.Children }
var _ = func(x *load.Task, v string) string { x.Pad = v; return x.Pad }
var _ = func(x *load.Task, v time.Duration) time.Duration { x.Wait = v; return x.Wait }
var _ = func(x *load.Task, v int) int { x.Items = v; return x.Items }
var _ = func(x *load.Task, v bool) bool { x.Stuck = v; return x.Stuck }
var _ = func(x *load.Task, v history.FlowJob) history.FlowJob { x.Flow = v; return x.Flow }
var _ = func(x *load.Task, v []string) []string { x.Adds = v; return x.Adds }
var _ = func(x *load.Task, v load.Act) load.Act { x.BeforeRetry = v; return x.BeforeRetry }
var _ func(*load.Task) []byte = (*load.Task).Seal

const _ = load.TokenVariable

var _ func(payload []byte) (t load.Task, err error) = load.Verify
var _ load.Worker
var _ func(*load.Worker) error = (*load.Worker).Close
var _ func(*load.Worker, context.Context, *queue.Job[[]byte]) error = (*load.Worker).Handle
var _ page.Band
var _ = func(x *page.Band, v int64) int64 { x.From = v; return x.From }
var _ = func(x *page.Band, v int64) int64 { x.To = v; return x.To }
var _ = func(x *page.Band, v string) string { x.Class = v; return x.Class }
var _ = func(x *page.Band, v string) string { x.Says = v; return x.Says }
var _ page.Chart
var _ = func(x *page.Chart, v string) string { x.Title = v; return x.Title }
var _ = func(x *page.Chart, v string) string { x.Text = v; return x.Text }
var _ = func(x *page.Chart, v bool) bool { x.Log = v; return x.Log }
var _ = func(x *page.Chart, v []string) []string { x.Marks = v; return x.Marks }
var _ = func(x *page.Chart, v []page.Row) []page.Row { x.Rows = v; return x.Rows }
var _ func(text string, most int) string = page.Clean
var _ func(v float64, digits int) string = page.Decimal
var _ page.Fact
var _ = func(x *page.Fact, v string) string { x.Name = v; return x.Name }
var _ = func(x *page.Fact, v string) string { x.Value = v; return x.Value }
var _ page.Page
var _ = func(x *page.Page, v string) string { x.Title = v; return x.Title }
var _ = func(x *page.Page, v string) string { x.Verdict = v; return x.Verdict }
var _ = func(x *page.Page, v string) string { x.Summary = v; return x.Summary }
var _ = func(x *page.Page, v []string) []string { x.Problems = v; return x.Problems }
var _ = func(x *page.Page, v []page.Fact) []page.Fact { x.Key = v; return x.Key }
var _ = func(x *page.Page, v []page.Section) []page.Section { x.Sections = v; return x.Sections }
var _ = func(x *page.Page, v string) string { x.Footer = v; return x.Footer }
var _ func(*page.Page) ([]byte, error) = (*page.Page).HTML
var _ page.Panel
var _ = func(x *page.Panel, v string) string { x.Title = v; return x.Title }
var _ = func(x *page.Panel, v []page.Point) []page.Point { x.Points = v; return x.Points }
var _ func(*page.Panel) float64 = (*page.Panel).Most
var _ func(*page.Panel) string = (*page.Panel).MostLabel
var _ page.Point
var _ = func(x *page.Point, v int64) int64 { x.At = v; return x.At }
var _ = func(x *page.Point, v float64) float64 { x.Value = v; return x.Value }
var _ = func(x *page.Point, v bool) bool { x.Gap = v; return x.Gap }
var _ page.Row
var _ = func(x *page.Row, v string) string { x.Label = v; return x.Label }
var _ = func(x *page.Row, v string) string { x.Value = v; return x.Value }
var _ = func(x *page.Row, v float64) float64 { x.Bar = v; return x.Bar }
var _ = func(x *page.Row, v []float64) []float64 { x.Marks = v; return x.Marks }
var _ page.Section
var _ = func(x *page.Section, v string) string { x.Title = v; return x.Title }
var _ = func(x *page.Section, v string) string { x.Text = v; return x.Text }
var _ = func(x *page.Section, v []page.Fact) []page.Fact { x.Facts = v; return x.Facts }
var _ = func(x *page.Section, v *page.Timeline) *page.Timeline { x.Timeline = v; return x.Timeline }
var _ = func(x *page.Section, v []page.Chart) []page.Chart { x.Charts = v; return x.Charts }
var _ = func(x *page.Section, v []page.Table) []page.Table { x.Tables = v; return x.Tables }
var _ = func(x *page.Section, v []string) []string { x.List = v; return x.List }
var _ = func(x *page.Section, v string) string { x.Output = v; return x.Output }
var _ page.Table
var _ = func(x *page.Table, v string) string { x.Caption = v; return x.Caption }
var _ = func(x *page.Table, v []int) []int { x.Numbers = v; return x.Numbers }
var _ = func(x *page.Table, v []string) []string { x.Head = v; return x.Head }
var _ = func(x *page.Table, v [][]string) [][]string { x.Rows = v; return x.Rows }
var _ func(*page.Table, int) bool = (*page.Table).IsNumber
var _ func(*page.Table, io.Writer) = (*page.Table).Text
var _ page.Timeline
var _ = func(x *page.Timeline, v int64) int64 { x.Length = v; return x.Length }
var _ = func(x *page.Timeline, v []page.Band) []page.Band { x.Bands = v; return x.Bands }
var _ = func(x *page.Timeline, v []page.Panel) []page.Panel { x.Panels = v; return x.Panels }
var _ func(*page.Timeline, page.Band) int = (*page.Timeline).BandWidth
var _ func(*page.Timeline, int) int = (*page.Timeline).Base
var _ func(*page.Timeline) int = (*page.Timeline).Bottom
var _ func(*page.Timeline) int = (*page.Timeline).Height
var _ func(*page.Timeline, int) string = (*page.Timeline).Path
var _ func(*page.Timeline) string = (*page.Timeline).Seconds
var _ func(*page.Timeline, int) int = (*page.Timeline).Top
var _ func(*page.Timeline) int = (*page.Timeline).Width
var _ func(*page.Timeline, int64) int = (*page.Timeline).X
var _ report.Document
var _ = func(x *report.Document, v *check.Verdict) *check.Verdict { x.Verdict = v; return x.Verdict }
var _ = func(x *report.Document, v int) int { x.Schema = v; return x.Schema }
var _ = func(x *report.Document, v history.Run) history.Run { x.Run = v; return x.Run }
var _ = func(x *report.Document, v []report.Fault) []report.Fault { x.Faults = v; return x.Faults }
var _ = func(x *report.Document, v report.Machine) report.Machine { x.Machine = v; return x.Machine }
var _ report.Fault
var _ = func(x *report.Fault, v int) int { x.N = v; return x.N }
var _ = func(x *report.Fault, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *report.Fault, v string) string { x.Aim = v; return x.Aim }
var _ = func(x *report.Fault, v []string) []string { x.Targets = v; return x.Targets }
var _ = func(x *report.Fault, v int64) int64 { x.Begin = v; return x.Begin }
var _ = func(x *report.Fault, v int64) int64 { x.End = v; return x.End }
var _ = func(x *report.Fault, v int) int { x.Held = v; return x.Held }
var _ = func(x *report.Fault, v bool) bool { x.Sweeper = v; return x.Sweeper }
var _ = func(x *report.Fault, v bool) bool { x.Skipped = v; return x.Skipped }
var _ = func(x *report.Fault, v string) string { x.Sick = v; return x.Sick }
var _ = func(x *report.Fault, v string) string { x.Note = v; return x.Note }

const _ = report.HTMLFile
const _ = report.JSONFile

var _ report.Machine
var _ = func(x *report.Machine, v int) int { x.Samples = v; return x.Samples }
var _ = func(x *report.Machine, v int) int { x.Silent = v; return x.Silent }
var _ = func(x *report.Machine, v int64) int64 { x.TimerP50 = v; return x.TimerP50 }
var _ = func(x *report.Machine, v int64) int64 { x.TimerP99 = v; return x.TimerP99 }
var _ = func(x *report.Machine, v int64) int64 { x.TimerMax = v; return x.TimerMax }
var _ = func(x *report.Machine, v int64) int64 { x.Memory = v; return x.Memory }
var _ func(h *history.History, v *check.Verdict) *report.Document = report.NewDocument

const _ = report.Schema

var _ func(w io.Writer, v *check.Verdict) error = report.Table
var _ func(dir string, h *history.History, v *check.Verdict) error = report.Write
var _ outbox.Execer = (interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
})(nil)
var _ interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
} = (outbox.Execer)(nil)
var _ = func(x *outbox.Status, v int64) int64 { x.Held = v; return x.Held }
var _ = func(x *outbox.Status, v int64) int64 { x.HeldMS = v; return x.HeldMS }
var _ = func(x *outbox.Status, v []string) []string { x.Warnings = v; return x.Warnings }
var _ func(*outbox.Table, queue.EnqueueHook) outbox.Table = (*outbox.Table).OnEnqueue
var _ soak.API
var _ = func(x *soak.API, v string) string { x.URL = v; return x.URL }
var _ = func(x *soak.API, v string) string { x.Token = v; return x.Token }

const _ = soak.NodeQueue

var _ func(ctx context.Context, dir string, host string) (s *soak.Soak, err error) = soak.Open
var _ soak.Soak
var _ = func(x *soak.Soak, v soak.API) soak.API { x.API = v; return x.API }
var _ = func(x *soak.Soak, v redis.UniversalClient) redis.UniversalClient { x.Redis = v; return x.Redis }
var _ = func(x *soak.Soak, v string) string { x.Prefix = v; return x.Prefix }
var _ = func(x *soak.Soak, v *queue.Client) *queue.Client { x.Space = v; return x.Space }
var _ = func(x *soak.Soak, v []string) []string { x.Judged = v; return x.Judged }
var _ func(*soak.Soak) error = (*soak.Soak).Close
var _ func(*soak.Soak) []string = (*soak.Soak).NodeArgs
var _ func(*soak.Soak, context.Context, time.Duration) error = (*soak.Soak).Run
var _ app.Check
var _ = func(x *app.Check, v bool) bool { x.Passed = v; return x.Passed }
var _ = func(x *app.Check, v []string) []string { x.Output = v; return x.Output }
var _ app.Fault
var _ = func(x *app.Fault, v string) string { x.Fault = v; return x.Fault }
var _ = func(x *app.Fault, v int) int { x.Copy = v; return x.Copy }
var _ = func(x *app.Fault, v float64) float64 { x.Second = v; return x.Second }
var _ []string = app.Faults

const _ = app.FilesDir
const _ = app.Freeze

var _ app.Job
var _ = func(x *app.Job, v string) string { x.ID = v; return x.ID }
var _ = func(x *app.Job, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *app.Job, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *app.Job, v int) int { x.Runs = v; return x.Runs }
var _ = func(x *app.Job, v []string) []string { x.Causes = v; return x.Causes }
var _ = func(x *app.Job, v string) string { x.Payload = v; return x.Payload }
var _ = func(x *app.Job, v string) string { x.Error = v; return x.Error }

const _ = app.Kill

var _ app.Kind
var _ = func(x *app.Kind, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *app.Kind, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *app.Kind, v int) int { x.Killed = v; return x.Killed }
var _ = func(x *app.Kind, v int) int { x.Stopped = v; return x.Stopped }
var _ = func(x *app.Kind, v int) int { x.Frozen = v; return x.Frozen }
var _ = func(x *app.Kind, v int) int { x.RanAgain = v; return x.RanAgain }
var _ = func(x *app.Kind, v int) int { x.Dead = v; return x.Dead }
var _ app.Options
var _ = func(x *app.Options, v string) string { x.Node = v; return x.Node }
var _ = func(x *app.Options, v string) string { x.Worker = v; return x.Worker }
var _ = func(x *app.Options, v string) string { x.Load = v; return x.Load }
var _ = func(x *app.Options, v string) string { x.Check = v; return x.Check }
var _ = func(x *app.Options, v []byte) []byte { x.Config = v; return x.Config }
var _ = func(x *app.Options, v string) string { x.Prefix = v; return x.Prefix }
var _ = func(x *app.Options, v map[string][]string) map[string][]string { x.Programs = v; return x.Programs }
var _ = func(x *app.Options, v string) string { x.Outbox = v; return x.Outbox }
var _ = func(x *app.Options, v func(context.Context) (outbox.Status, error)) func(context.Context) (outbox.Status, error) {
	x.ReadOutbox = v
	return x.ReadOutbox
}
var _ = func(x *app.Options, v int) int { x.Count = v; return x.Count }
var _ = func(x *app.Options, v []string) []string { x.Faults = v; return x.Faults }
var _ = func(x *app.Options, v []string) []string { x.AllowDead = v; return x.AllowDead }
var _ = func(x *app.Options, v uint64) uint64 { x.Seed = v; return x.Seed }
var _ = func(x *app.Options, v time.Duration) time.Duration { x.Settle = v; return x.Settle }
var _ = func(x *app.Options, v time.Duration) time.Duration { x.StartTimeout = v; return x.StartTimeout }
var _ = func(x *app.Options, v time.Duration) time.Duration { x.Timeout = v; return x.Timeout }
var _ = func(x *app.Options, v string) string { x.Dir = v; return x.Dir }
var _ = func(x *app.Options, v string) string { x.Kelpie = v; return x.Kelpie }
var _ = func(x *app.Options, v string) string { x.Command = v; return x.Command }
var _ = func(x *app.Options, v func(string)) func(string) { x.Tell = v; return x.Tell }

const _ = app.Repeat

var _ app.Report
var _ = func(x *app.Report, v string) string { x.Verdict = v; return x.Verdict }
var _ = func(x *app.Report, v []string) []string { x.Why = v; return x.Why }
var _ = func(x *app.Report, v []string) []string { x.Notes = v; return x.Notes }
var _ = func(x *app.Report, v uint64) uint64 { x.Seed = v; return x.Seed }
var _ = func(x *app.Report, v string) string { x.Command = v; return x.Command }
var _ = func(x *app.Report, v float64) float64 { x.Seconds = v; return x.Seconds }
var _ = func(x *app.Report, v []app.Kind) []app.Kind { x.Kinds = v; return x.Kinds }
var _ = func(x *app.Report, v *app.Check) *app.Check { x.Check = v; return x.Check }
var _ = func(x *app.Report, v []app.Fault) []app.Fault { x.Faults = v; return x.Faults }
var _ = func(x *app.Report, v []app.Job) []app.Job { x.Dead = v; return x.Dead }
var _ = func(x *app.Report, v []app.Job) []app.Job { x.RanAgain = v; return x.RanAgain }
var _ func(*app.Report) []byte = (*app.Report).JSON
var _ func(*app.Report, io.Writer) = (*app.Report).Text
var _ func(ctx context.Context, o app.Options) (*app.Report, error) = app.Run

const _ = app.Stop

var _ func(moment time.Time) func(*hookserver.Call) bool = hookserver.After
var _ hookserver.Answer
var _ = func(x *hookserver.Answer, v int) int { x.Status = v; return x.Status }
var _ = func(x *hookserver.Answer, v int) int { x.RetryAfter = v; return x.RetryAfter }
var _ = func(x *hookserver.Answer, v time.Duration) time.Duration { x.Wait = v; return x.Wait }
var _ hookserver.Call
var _ = func(x *hookserver.Call, v string) string { x.ID = v; return x.ID }
var _ = func(x *hookserver.Call, v string) string { x.URL = v; return x.URL }
var _ = func(x *hookserver.Call, v string) string { x.From = v; return x.From }
var _ = func(x *hookserver.Call, v [32]byte) [32]byte { x.Sum = v; return x.Sum }
var _ = func(x *hookserver.Call, v time.Time) time.Time { x.Start = v; return x.Start }
var _ = func(x *hookserver.Call, v time.Time) time.Time { x.End = v; return x.End }
var _ = func(x *hookserver.Call, v hookserver.Answer) hookserver.Answer { x.Answer = v; return x.Answer }
var _ = func(x *hookserver.Call, v bool) bool { x.Answered = v; return x.Answered }
var _ hookserver.Server
var _ = func(x *hookserver.Server, v func(*hookserver.Call) hookserver.Answer) func(*hookserver.Call) hookserver.Answer {
	x.Plan = v
	return x.Plan
}
var _ = func(x *hookserver.Server, v func(*hookserver.Call)) func(*hookserver.Call) { x.Done = v; return x.Done }
var _ func(*hookserver.Server, func(*hookserver.Call) bool) (found []hookserver.Call) = (*hookserver.Server).Calls
var _ func(*hookserver.Server, func()) = (*hookserver.Server).Locked
var _ func(*hookserver.Server, context.Context, ...net.Listener) error = (*hookserver.Server).Run
var _ func(*hookserver.Server, http.ResponseWriter, *http.Request) = (*hookserver.Server).ServeHTTP
var _ = func(x *cluster.Config, v func(ctx context.Context) ([]string, error)) func(ctx context.Context) ([]string, error) {
	x.Peers = v
	return x.Peers
}
var _ = func(x *cluster.Config, v func(session string) bool) func(session string) bool {
	x.Beats = v
	return x.Beats
}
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
var _ = func(x *cluster.Health, v map[cluster.Trouble]int64) map[cluster.Trouble]int64 {
	x.Warnings = v
	return x.Warnings
}
var _ func(path string, self string, log zerolog.Logger) (*faulty.Rules, error) = faulty.Open
var _ faulty.Rules
var _ func(*faulty.Rules, context.Context, string, string) (net.Conn, error) = (*faulty.Rules).Dial
var _ func(*faulty.Rules, memberlist.NodeAwareTransport) memberlist.NodeAwareTransport = (*faulty.Rules).Wrap
var _ = func(x *api.Source, v func() (*queue.Client, error)) func() (*queue.Client, error) {
	x.Client = v
	return x.Client
}
var _ = func(x *api.Source, v func(route string, requestID string, err error)) func(route string, requestID string, err error) {
	x.Failed = v
	return x.Failed
}
var _ = func(x *dashboard.MountOptions, v func(*http.Request) dashboard.User) func(*http.Request) dashboard.User {
	x.Authorize = v
	return x.Authorize
}
var _ = func(x *dashboard.Source, v func() (*queue.Client, error)) func() (*queue.Client, error) {
	x.Client = v
	return x.Client
}
var _ = func(x *dashboard.Source, v func(route string, err error)) func(route string, err error) {
	x.Failed = v
	return x.Failed
}
var _ = func(x *sweeper.Options, v func(ctx context.Context, queue string, ids []string) (rest []string, err error)) func(ctx context.Context, queue string, ids []string) (rest []string, err error) {
	x.TakeOver = v
	return x.TakeOver
}
var _ = func(x *sweeper.Stats, v sweeper.ScheduleStats) sweeper.ScheduleStats {
	x.Schedules = v
	return x.Schedules
}
var _ sweeper.Witness = (interface {
	Testify(ctx context.Context, session string) bool
})(nil)
var _ interface {
	Testify(ctx context.Context, session string) bool
} = (sweeper.Witness)(nil)

const _ node.BreakerMode = node.BreakerAll
const _ node.BreakerMode = node.BreakerHalf

var _ node.BreakerMode

const _ node.BreakerMode = node.BreakerOff

var _ = func(x *node.Config, v map[string]node.BreakerMode) map[string]node.BreakerMode {
	x.Breaker = v
	return x.Breaker
}
var _ = func(x *node.Config, v func(ctx context.Context, f node.FailedAttempt)) func(ctx context.Context, f node.FailedAttempt) {
	x.OnError = v
	return x.OnError
}
var _ = func(x *node.Config, v prometheus.Registerer) prometheus.Registerer {
	x.Registerer = v
	return x.Registerer
}
var _ = func(x *node.Config, v map[string]queue.Limits) map[string]queue.Limits { x.Limits = v; return x.Limits }
var _ = func(x *node.Config, v bool) bool { x.Systemd = v; return x.Systemd }
var _ func(*node.Node) http.Handler = (*node.Node).Health
var _ func(*node.Node, string, string, []queue.Schedule, map[string]queue.Limits) error = (*node.Node).ReloadApp
var _ node.Relay = (interface {
	Info() queue.OutboxInfo
	Run(ctx context.Context) error
})(nil)
var _ interface {
	Info() queue.OutboxInfo
	Run(ctx context.Context) error
} = (node.Relay)(nil)
var _ = func(x *node.Settings, v map[string]node.BreakerMode) map[string]node.BreakerMode {
	x.Breaker = v
	return x.Breaker
}
var _ = func(x *flow.Info, v []string) []string { x.Warnings = v; return x.Warnings }
var _ func(*flow.Info) (names []string) = (*flow.Info).OutdatedSteps
var _ = func(x *flow.Input[int], v bool) bool { x.Skipped = v; return x.Skipped }
var _ = func(x *flow.JobInfo, v bool) bool { x.Held = v; return x.Held }
var _ = func(x *flow.JobInfo, v bool) bool { x.Skipped = v; return x.Skipped }
var _ func(ctx context.Context, c *queue.Client, id string) error = flow.RetryOutdated
var _ func(ctx context.Context, c *queue.Client, id string, step string) (skipped int, err error) = flow.Skip
var _ func(ctx context.Context, c *queue.Client, id string, step string, index int) error = flow.SkipJob
var _ = func(x *flow.StepInfo, v int) int { x.Held = v; return x.Held }
var _ = func(x *flow.StepInfo, v int) int { x.Skipped = v; return x.Skipped }
var _ = func(x *flow.StepInfo, v bool) bool { x.Outdated = v; return x.Outdated }
var _ = func(x *flow.StepInfo, v time.Time) time.Time { x.StartedAt = v; return x.StartedAt }
var _ = func(x *flow.StepInfo, v time.Time) time.Time { x.FinishedAt = v; return x.FinishedAt }
var _ func(key string, value string) queuetest.Match = queuetest.Meta
var _ = func(x *queuetest.Options, v []queue.Middleware) []queue.Middleware {
	x.Middleware = v
	return x.Middleware
}
var _ = func(x *queuetest.Options, v bool) bool { x.MoveAtSave = v; return x.MoveAtSave }
var _ func(*queuetest.Outcome, context.Context, string, any) (found bool, err error) = (*queuetest.Outcome).Load
var _ func(*queuetest.Outcome, context.Context, string, any) error = (*queuetest.Outcome).Save
var _ func(*queuetest.Outcome, context.Context, string, time.Duration, any) (came bool, err error) = (*queuetest.Outcome).WaitFor
var _ queuetest.Options = queuetest.Twice

// Release 1.6.

var _ = func(x *queue.BreakerInfo, v time.Time) time.Time { x.FailedAt = v; return x.FailedAt }
var _ = func(x *queue.BreakerInfo, v bool) bool { x.Crashed = v; return x.Crashed }
var _ func(*queue.Client, context.Context, string, queue.State, queue.Filter) (n int64, err error) = (*queue.Client).Count
var _ = func(x *queue.Failure, v string) string { x.Worker = v; return x.Worker }
var _ func(*queue.Job[int]) queue.Backoff = (*queue.Job[int]).Backoff
var _ queue.LongJobsInfo
var _ = func(x *queue.LongJobsInfo, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.LongJobsInfo, v string) string { x.Worker = v; return x.Worker }
var _ = func(x *queue.LongJobsInfo, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.LongJobsInfo, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *queue.LongJobsInfo, v time.Time) time.Time { x.Since = v; return x.Since }
var _ = func(x *queue.LongJobsInfo, v bool) bool { x.HoldsLimit = v; return x.HoldsLimit }
var _ queue.NeverCompletedInfo
var _ = func(x *queue.NeverCompletedInfo, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.NeverCompletedInfo, v string) string { x.Worker = v; return x.Worker }
var _ = func(x *queue.NeverCompletedInfo, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.NeverCompletedInfo, v bool) bool { x.OthersDoBetter = v; return x.OthersDoBetter }
var _ = func(x *queue.NodeInfo, v []queue.LongJobsInfo) []queue.LongJobsInfo {
	x.LongJobs = v
	return x.LongJobs
}
var _ = func(x *queue.NodeInfo, v []queue.NeverCompletedInfo) []queue.NeverCompletedInfo {
	x.NeverCompleted = v
	return x.NeverCompleted
}
var _ = func(x *queue.NodeInfo, v []string) []string { x.Passing = v; return x.Passing }
var _ = func(x *queue.Progress, v []queue.State) []queue.State { x.States = v; return x.States }
var _ = func(x *queue.Progress, v []string) []string { x.Left = v; return x.Left }
var _ func(*queue.Session, context.Context) error = (*queue.Session).EndWait

const _ queue.State = queue.Unfinished

var _ = func(x *history.ResumeWork, v int) int { x.Share = v; return x.Share }
var _ = func(x *history.Sample, v []string) []string { x.Pausing = v; return x.Pausing }
var _ = func(x *history.Sample, v []string) []string { x.Blamed = v; return x.Blamed }
var _ = func(x *history.Settings, v string) string { x.PullQueue = v; return x.PullQueue }
var _ = func(x *proxy.Proxy, v func(name string, args []string, reply []byte) []byte) func(name string, args []string, reply []byte) []byte {
	x.After = v
	return x.After
}
var _ = func(x *scenario.Server, v bool) bool { x.Machines = v; return x.Machines }
var _ = func(x *soak.Soak, v []soak.API) []soak.API { x.Nodes = v; return x.Nodes }
var _ = func(x *app.Kind, v int) int { x.Overlapped = v; return x.Overlapped }
var _ = func(x *api.Source, v func() error) func() error { x.Outage = v; return x.Outage }
var _ queuetest.Options = queuetest.Overlap

// Release 1.7.

var _ func(*queue.Client, context.Context, string, string, queue.Edit) (queue.State, error) = (*queue.Client).Edit
var _ func(*queue.Client, context.Context, string, queue.State, queue.Filter, queue.Edit) iter.Seq2[queue.Progress, error] = (*queue.Client).EditAll
var _ queue.Edit
var _ = func(x *queue.Edit, v []byte) []byte { x.Payload = v; return x.Payload }
var _ = func(x *queue.Edit, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *queue.Edit, v *int) *int { x.Priority = v; return x.Priority }
var _ = func(x *queue.Edit, v string) string { x.Queue = v; return x.Queue }
var _ = func(x *queue.Filter, v *bool) *bool { x.HasFailed = v; return x.HasFailed }
var _ = func(x *queue.LongJobsInfo, v bool) bool { x.HoldsGroups = v; return x.HoldsGroups }
var _ = func(x *queue.NodeInfo, v []queue.PullWorkersInfo) []queue.PullWorkersInfo {
	x.PullWorkers = v
	return x.PullWorkers
}
var _ = func(x *queue.NodeInfo, v []string) []string { x.PlainTokens = v; return x.PlainTokens }
var _ = func(x *queue.NodeInfo, v map[string]time.Time) map[string]time.Time {
	x.ExpiringTokens = v
	return x.ExpiringTokens
}
var _ queue.PullWorkerInfo
var _ = func(x *queue.PullWorkerInfo, v string) string { x.Name = v; return x.Name }
var _ = func(x *queue.PullWorkerInfo, v string) string { x.Address = v; return x.Address }
var _ = func(x *queue.PullWorkerInfo, v int) int { x.Slots = v; return x.Slots }
var _ = func(x *queue.PullWorkerInfo, v int) int { x.Jobs = v; return x.Jobs }
var _ = func(x *queue.PullWorkerInfo, v int64) int64 { x.SilentMS = v; return x.SilentMS }
var _ queue.PullWorkersInfo
var _ = func(x *queue.PullWorkersInfo, v []string) []string { x.Queues = v; return x.Queues }
var _ = func(x *queue.PullWorkersInfo, v []string) []string { x.Kinds = v; return x.Kinds }
var _ = func(x *queue.PullWorkersInfo, v int) int { x.MoreKinds = v; return x.MoreKinds }
var _ = func(x *queue.PullWorkersInfo, v []queue.PullWorkerInfo) []queue.PullWorkerInfo {
	x.Workers = v
	return x.Workers
}
var _ = func(x *queue.Record, v []time.Time) []time.Time { x.LogStarts = v; return x.LogStarts }
var _ = func(x *history.Final, v int) int { x.Restarts = v; return x.Restarts }
var _ = func(x *history.Mark, v int) int { x.Priority = v; return x.Priority }
var _ = func(x *history.Mark, v int64) int64 { x.Sent = v; return x.Sent }
var _ = func(x *history.Op, v string) string { x.Kind = v; return x.Kind }
var _ = func(x *history.Op, v string) string { x.Target = v; return x.Target }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.RoundTrip = v; return x.RoundTrip }
var _ = func(x *history.Settings, v time.Duration) time.Duration { x.Sync = v; return x.Sync }
var _ = func(x *history.Settings, v []time.Duration) []time.Duration { x.Bursts = v; return x.Bursts }
var _ = func(x *history.Settings, v int) int { x.BurstJobs = v; return x.BurstJobs }
var _ = func(x *history.Work, v bool) bool { x.Edited = v; return x.Edited }
var _ = func(x *scenario.Options, v bool) bool { x.Delays = v; return x.Delays }
var _ = func(x *soak.Soak, v func(amounts map[string]float64)) func(amounts map[string]float64) {
	x.ReadDisks = v
	return x.ReadDisks
}
var _ = func(x *node.Config, v bool) bool { x.NoAhead = v; return x.NoAhead }
var _ = func(x *node.Config, v bool) bool { x.HTTPPlain = v; return x.HTTPPlain }

// Of earlier releases: a generic function, and one with a parameter of an internal type.
var _, _ = page.Count[int], history.StepOf
