package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// answerError is an error reply of Redis.
type answerError string

func (e answerError) Error() string { return string(e) }
func (answerError) RedisError()     {}

func TestFaultsHaveAKindAndACertainty(t *testing.T) {
	t.Parallel()
	dial := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	for name, tt := range map[string]struct {
		err     error
		kind    error // nil: none is added
		unknown bool
	}{
		"out of memory":                          {answerError("OOM command not allowed when used memory > 'maxmemory'."), jobdata.ErrFull, false},
		"out of memory in a script":              {answerError("ERR Error running script (call to f_1): @user_script:9: OOM command not allowed"), jobdata.ErrFull, false},
		"a replica":                              {answerError("READONLY You can't write against a read only replica."), jobdata.ErrReadOnly, false},
		"the disk is full":                       {answerError("MISCONF Errors writing to the AOF file: No space left on device"), jobdata.ErrReadOnly, false},
		"too few replicas":                       {answerError("NOREPLICAS Not enough good replicas to write."), jobdata.ErrReadOnly, false},
		"no login":                               {answerError("NOAUTH Authentication required."), jobdata.ErrRefused, false},
		"a wrong password":                       {answerError("WRONGPASS invalid username-password pair or user is disabled."), jobdata.ErrRefused, false},
		"a missing right":                        {answerError("NOPERM this user has no permissions to run the 'evalsha' command"), jobdata.ErrRefused, false},
		"a right missing in a script, up to 7.0": {answerError("ERR The user executing the script can't run this command or subcommand script: f00, on @user_script:1."), jobdata.ErrRefused, true},
		"a right missing in a script, from 7.2":  {answerError("ERR ACL failure in script: User u has no permissions to run the 'zadd' command script: f00"), jobdata.ErrRefused, true},
		"protected mode":                         {answerError("DENIED Redis is running in protected mode because protected mode is enabled"), jobdata.ErrRefused, false},
		"a password where none is set":           {answerError("ERR AUTH <password> called without any password configured for the default user."), jobdata.ErrRefused, false},
		"a command that is not there":            {answerError("ERR unknown command 'EVALSHA', with args beginning with:"), jobdata.ErrRefused, false},
		"still loading":                          {answerError("LOADING Redis is loading the dataset in memory"), jobdata.ErrBusy, false},
		"a long script":                          {answerError("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."), jobdata.ErrBusy, false},
		"too many clients":                       {answerError("ERR max number of clients reached"), jobdata.ErrBusy, false},
		"a wrong type":                           {answerError("WRONGTYPE Operation against a key holding the wrong kind of value"), jobdata.ErrWrongType, false},
		"a wrong type as miniredis says it":      {answerError("ERR Error compiling script (new function): :15: WRONGTYPE Operation against"), jobdata.ErrWrongType, false},
		"cluster mode":                           {answerError("MOVED 1234 10.0.0.1:6379"), jobdata.ErrCluster, false},
		"an answer that nobody knows":            {answerError("ERR something new"), nil, false},
		"a refused connection":                   {dial, jobdata.ErrUnreachable, false},
		"a missing socket":                       {&net.OpError{Op: "dial", Net: "unix", Err: syscall.ENOENT}, jobdata.ErrUnreachable, false},
		"no free connection":                     {redis.ErrPoolTimeout, jobdata.ErrUnreachable, false},
		"a connection that broke after sending":  {io.EOF, jobdata.ErrUnreachable, true},
		"a reset connection":                     {&net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}, jobdata.ErrUnreachable, true},
		"an answer that cannot be read":          {errors.New("redis: can't parse reply"), jobdata.ErrUnreachable, true},
		"a time-out after sending":               {&net.OpError{Op: "read", Net: "tcp", Err: context.DeadlineExceeded}, jobdata.ErrUnreachable, true},
		"a context that ended while it waited":   {context.Canceled, nil, true},
		"a closed client of go-redis":            {redis.ErrClosed, jobdata.ErrClosed, false},
		"a known id":                             {jobdata.ErrExists, nil, false},
		"an older turn":                          {jobdata.ErrStale, nil, false},
		"a turn that was left behind":            {jobdata.ErrOvertaken, nil, false},
		"an older epoch":                         {&FencedError{Seen: 7}, nil, false},
		"no such job":                            {jobdata.ErrNoJob, nil, false},
		"a session that was condemned":           {jobdata.ErrGone, nil, false},
		"a question before the command, no sent": {NotSent(io.EOF), nil, false},
		"an unknown result":                      {fmt.Errorf("%w: %w", jobdata.ErrUnknown, io.EOF), jobdata.ErrUnreachable, true},
		"a command that was too old":             {fmt.Errorf("%w: the command was old", jobdata.ErrUnknown), nil, true},
		"a turn that was overtaken":              {fmt.Errorf("%w: %w", jobdata.ErrUnknown, jobdata.ErrStale), nil, true},
		"too large a payload":                    {fmt.Errorf("%w%w", jobdata.ErrTooLarge, jobdata.BadInput), nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			err := Wrap("enqueue", q, "j1", tt.err)
			if got := IsUnknown(err); got != tt.unknown {
				t.Errorf("IsUnknown is %v, want %v", got, tt.unknown)
			}
			if tt.kind != nil && !errors.Is(err, tt.kind) {
				t.Errorf("%v is not %v", err, tt.kind)
			}
			if cause := (*notSentError)(nil); !errors.Is(err, tt.err) && !errors.As(err, &cause) {
				t.Errorf("%v has lost its cause", err)
			}
			if kind, _ := Explain(tt.err); kind != tt.kind {
				t.Errorf("the kind is %v, want %v", kind, tt.kind)
			}
			op := (*jobdata.OpError)(nil)
			if !errors.As(err, &op) || op.Op != "enqueue" || op.Queue != q || op.Job != "j1" {
				t.Errorf("%v does not say which move, queue and job", err)
			}
			if again := Wrap("read", "", "", err); again.Error() != err.Error() {
				t.Errorf("wrapped twice: %v", again)
			}
		})
	}
	if Wrap("read", q, "", nil) != nil || IsUnknown(nil) {
		t.Error("no error became one")
	}
}

func TestAnErrorReadsAsASentence(t *testing.T) {
	t.Parallel()
	for want, err := range map[string]error{
		"retry in queue mail, job j1: no such job":                                             Wrap("retry", q, "j1", jobdata.ErrNoJob),
		"enqueue in queue mail, job j1: a job with this id exists":                             Wrap("enqueue", q, "j1", jobdata.ErrExists),
		"promote in queue mail: fenced: epoch 9 was seen here":                                 Wrap("promote", q, "", &FencedError{9}),
		"beat: the session was declared dead":                                                  Wrap("beat", "", "", jobdata.ErrGone),
		"beat: Redis does not accept writes: READONLY You can't write":                         Wrap("beat", "", "", answerError("READONLY You can't write")),
		"describe in queue mail: a key of the namespace has the wrong type: WRONGTYPE for key": Wrap("describe", q, "", answerError("WRONGTYPE for key")),
	} {
		if err.Error() != want {
			t.Errorf("got  %s\nwant %s", err, want)
		}
	}
}

func TestAPersonReadsNoNameOfAnOperation(t *testing.T) {
	t.Parallel()
	holds := Wrap("remove queue", q, "", fmt.Errorf("%w: it holds 1 cancelled", jobdata.ErrWrongState))
	for want, err := range map[string]error{
		"no such queue: nope":                                Wrap("describe", "nope", "", jobdata.ErrNoQueue),
		"queue mail: it holds 1 cancelled":                   holds,
		"line 7: job j1 in queue mail: no such job":          fmt.Errorf("line 7: %w", Wrap("expedite", q, "j1", jobdata.ErrNoJob)),
		"queue mail: it holds 1 cancelled\nno such queue: b": errors.Join(holds, Wrap("count", "b", "", jobdata.ErrNoQueue)),
		"list nodes: the client is closed":                   WrapError("list nodes", jobdata.ErrClosed),
		"weight 0":                                           fmt.Errorf("weight 0%w", jobdata.BadInput),
	} {
		if got := jobdata.PlainText(err); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// answered is an error as Redis sends one.
type answered string

func (e answered) Error() string { return string(e) }
func (answered) RedisError()     {}

func TestCauseIsOneWordOfFew(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		err  error
		want string
	}{
		"nothing failed":                    {nil, ""},
		"an absent key is no failure":       {redis.Nil, ""},
		"out of memory":                     {answered("OOM command not allowed"), "full"},
		"a replica":                         {answered("READONLY You can't write against a read only replica."), "read_only"},
		"a wrong password":                  {answered("WRONGPASS invalid username-password pair"), "refused"},
		"loading":                           {answered("LOADING Redis is loading the dataset in memory"), "busy"},
		"another type":                      {answered("WRONGTYPE Operation against a key"), "wrong_type"},
		"cluster mode":                      {answered("MOVED 3999 127.0.0.1:6381"), "cluster"},
		"a forgotten script":                {answered("NOSCRIPT No matching script."), "no_script"},
		"an answer of no known kind":        {answered("ERR " + fmt.Sprint(&struct{}{})), "other"},
		"wrapped by this package":           {Wrap("exchange", "mail", "", answered("OOM command not allowed")), "full"},
		"nobody listens":                    {&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, "unreachable"},
		"nobody listens, wrapped":           {Wrap("beat", "", "", &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}), "unreachable"},
		"it hung up in the middle":          {io.EOF, "no_answer"},
		"it took too long":                  {&net.OpError{Op: "read", Err: context.DeadlineExceeded}, "no_answer"},
		"the caller gave up":                {context.Canceled, "no_answer"},
		"another program's error":           {errors.New("anything"), "no_answer"},
		"the client is closed":              {redis.ErrClosed, "closed"},
		"data of another version":           {jobdata.ErrFormat, "format"},
		"nothing was sent, whatever became": {NotSent(io.EOF), "unreachable"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := Cause(tt.err); got != tt.want {
				t.Errorf("Cause(%v) = %q, want %q", tt.err, got, tt.want)
			}
		})
	}
}

func TestTimeIsBlamedOnlyIfAScriptWithoutItHasRun(t *testing.T) {
	t.Parallel()
	refused := answerError("ERR not supported")
	for name, tt := range map[string]struct{ plain, clock, want error }{
		"both scripts run":           {nil, nil, nil},
		"only TIME is refused":       {nil, refused, ErrScriptTime},
		"all scripts are refused":    {refused, refused, refused},
		"another master has the key": {answerError("MOVED 1 h:1"), answerError("MOVED 1 h:1"), nil},
		"the key moves just now":     {nil, answerError("ASK 1 h:1"), nil},
	} {
		if got := explainScripts(tt.plain, tt.clock); !errors.Is(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
