package program

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file keeps the agent's token from programs that run as the agent's own user.
//
// The agent makes itself "undumpable". Linux then closes its memory and its environment to these programs, but
// also its open files in /proc/PID/fd. In a container, programs write to /proc/1/fd/1 to reach the container's
// log, so the agent cannot be process 1 there. If "kelpie cron" starts as process 1, it takes three steps:
//
//  1. Process 1 writes the token into a pipe, and executes its own program again without KELPIE_TOKEN. That
//     replaces its memory and its environment.
//  2. Process 1 starts the agent as its child. From then on it only passes on signals and reaps orphans.
//  3. The agent makes itself undumpable, and then empties the pipe. No entry has started before that.

// tokenPipeVariable contains the number of the descriptor from which the agent reads its token.
const tokenPipeVariable = "_KELPIE_TOKEN_PIPE"

// HideAgent keeps the programs of the agent's own user from reading its memory and /proc/PID/environ,
// which may have the token. Those programs are not hidden themselves, because exec resets the flag.
//
// If process 1 has moved KELPIE_TOKEN into a pipe, HideAgent sets that variable again.
func HideAgent() error {
	hiding := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	descriptor, err := strconv.Atoi(os.Getenv(tokenPipeVariable))
	if err != nil { // there is no pipe
		return hiding
	}
	pipe := os.NewFile(uintptr(descriptor), "the pipe with the token")
	defer pipe.Close()
	token, err := io.ReadAll(pipe)
	return errors.Join(hiding, err, os.Unsetenv(tokenPipeVariable), os.Setenv(tokenVariable, string(token)))
}

// RunAsInit is for process 1. It runs the same command line as a child process, waits for that agent, and
// returns its exit code. If a signal has killed the agent, the code is 128 plus the signal's number, as in a
// shell. After an error no agent has started, and the caller can be the agent itself.
func RunAsInit() (exitCode int, _ error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	if token := os.Getenv(tokenVariable); token != "" {
		return 0, restartWithoutToken(self, token)
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT)
	defer signal.Stop(signals)
	// The agent gets a session of its own. Otherwise Ctrl-C in a terminal would reach it twice, directly and
	// through this process, and a second signal ends the runs at once.
	agent, err := syscall.ForkExec(self, os.Args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true}})
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", self, err)
	}
	signal.Notify(signals, syscall.SIGHUP) // only now, so that the agent inherits it if SIGHUP is ignored, as under nohup
	ended := make(chan int)
	go func() { ended <- reapUntilEndOf(agent) }()
	for {
		select {
		case s := <-signals:
			_ = syscall.Kill(agent, s.(syscall.Signal)) // the agent may just have ended
		case code := <-ended:
			return code, nil
		}
	}
}

// restartWithoutToken executes the program self in place of this process, with the token in a pipe instead of
// the environment. It returns only if that fails.
func restartWithoutToken(self, token string) error {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_NONBLOCK); err != nil { // nobody reads yet, so a full pipe must not block
		return fmt.Errorf("make a pipe: %w", err)
	}
	defer unix.Close(pipe[0])
	written, _ := unix.Write(pipe[1], []byte(token)) // the count shows a failure
	_ = unix.Close(pipe[1])
	if written != len(token) {
		return errors.New("the token does not fit into a pipe")
	}
	env := append(environmentWithoutToken(), fmt.Sprint(tokenPipeVariable, "=", pipe[0]))
	return fmt.Errorf("execute %s: %w", self, syscall.Exec(self, os.Args, env))
}

// reapUntilEndOf reaps all children of this process, which include the orphans of the container, until the
// process agent has ended. It returns the exit code of the agent.
func reapUntilEndOf(agent int) int {
	const killedBySignal = 128
	var status syscall.WaitStatus
	for pid := 0; pid != agent; {
		pid, _ = syscall.Wait4(-1, &status, 0, nil) // while the agent is a child, only a signal can make this fail
	}
	if status.Signaled() {
		return killedBySignal + int(status.Signal())
	}
	return status.ExitStatus()
}
