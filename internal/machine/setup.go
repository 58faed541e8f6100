package machine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// These are the one-time commands of kelpie-redis that the installer and the operator run: init, restore, backup
// and wait.
//
// A machine without data never starts Redis as a master (rule 2 in machine.go), so the first files of an
// installation must be made in another way. init and restore run a temporary Redis that listens only on a Unix
// socket, let it write the append-only files, and move those into place. For a restore, that Redis first loads the
// backup and gets all queues paused, so that no job runs before the operator has decided.

// untilSignal returns a context that ends at SIGHUP, SIGINT or SIGTERM, so that a command can clean up before it
// exits.
func untilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM)
}

// initialize prepares an empty machine as the master, or as a replica of master. It writes the first append-only
// files, with the data of snapshot unless that is nil. The files move into place last, so an interrupted run leaves
// the machine empty.
func (h *host) initialize(ctx context.Context, master string, snapshot io.Reader) error {
	ctx, stop := untilSignal(ctx)
	defer stop()
	if aof.Exists(h.aofDir()) {
		return fmt.Errorf("%s has data already, so nothing was changed", h.data)
	}
	if !slices.Contains(h.all, master) {
		return fmt.Errorf("%q is none of the addresses in %s/machines", master, h.etc)
	}
	dir := filepath.Join(h.data, "new")
	// Work inside the folder, because the path of a socket must be short.
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700), os.Chdir(dir)); err != nil {
		return err
	}
	if snapshot != nil {
		if err := receiveSnapshot(ctx, snapshot); err != nil {
			return err
		}
	}
	if err := h.writeFirstFile(ctx, snapshot != nil); err != nil {
		return err
	}
	err := errors.Join(h.setMaster(master), remove(h.sentinelConf()), remove(h.dump()), remove(h.unprovenFile()))
	if err == nil && master != h.self { // the master may be waiting for this Sentinel's answer (rule 4)
		err = h.writeSentinelConf(master)
	}
	if err == nil && health.Root() == "" {
		err = giveToRedis(h.data)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(remove(h.aofDir()), os.Rename("appendonlydir", h.aofDir()), atomicfile.SyncDir(h.data)); err != nil {
		return err
	}
	if master == h.self {
		err = h.markFirstStart()
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// giveToRedis makes the user redis the owner of a folder and of everything in it. It skips files that vanish
// meanwhile, because the keeper may delete some.
func giveToRedis(dir string) error {
	owner, err := user.Lookup("redis")
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir) // the user redis can create links there, which must not lead outside
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = root.Lchown(path, int(number(owner.Uid)), int(number(owner.Gid)))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func receiveSnapshot(ctx context.Context, snapshot io.Reader) error {
	f, err := os.Create("dump.rdb")
	if err != nil {
		return err
	}
	_, err = io.Copy(f, snapshot)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if exec.CommandContext(ctx, "redis-check-rdb", f.Name()).Run() != nil {
		return errors.New("the input is no whole snapshot that this Redis can read")
	}
	return nil
}

// writeFirstFile runs a temporary Redis in the working folder, which loads dump.rdb if there is one, and lets it
// write append-only files. If pause is true, the queues are paused first.
func (h *host) writeFirstFile(ctx context.Context, pause bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	server := exec.CommandContext(ctx, "redis-server", "--port", "0", "--unixsocket", "socket", "--save", "", "--logfile", "log")
	if err := server.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() {
		ended <- server.Wait()
		cancel()
	}()
	loader := &link{network: "unix", addr: "socket", timeout: time.Minute}
	defer loader.close()
	waitUntil := func(done func(fields) bool) error {
		for !done(loader.info(ctx)) {
			if !sleep(ctx, 100*time.Millisecond) {
				return errors.New("Redis has ended: " + lastLines("log"))
			}
		}
		return nil
	}
	err := waitUntil(fields.serves)
	if err == nil && pause {
		err = h.pauseQueues(ctx)
	}
	if err == nil {
		err = loader.ask(ctx, "config", "set", "appendonly", "yes").Err()
	}
	if err == nil {
		err = waitUntil(func(info fields) bool { return info.rewriteFailed() || info.answers() && !info.isRewriting() })
	}
	if err == nil && loader.info(ctx).rewriteFailed() {
		err = errors.New("Redis could not write: " + lastLines("log"))
	}
	if err != nil {
		cancel()
		<-ended
		return err
	}
	return errors.Join(server.Process.Signal(syscall.SIGTERM), <-ended)
}

func lastLines(path string) string {
	lines := strings.Split(readText(path), "\n")
	return strings.Join(lines[max(len(lines)-3, 0):], "\n")
}

// pauseQueues pauses all queues in the temporary Redis, and ends the sessions of the nodes that were running at the
// time of the snapshot. It lists the queues that were not paused before in the file paused-by-restore, so that
// "restore --resume" resumes only those.
func (h *host) pauseQueues(ctx context.Context) error {
	env := []string{"KELPIE_REDIS=unix://" + filepath.Join(h.data, "new", "socket")}
	listed, err := kelpie(ctx, env, "queues", "--json")
	if err != nil {
		return err
	}
	var queues []struct {
		Queue  string `json:"queue"`
		Paused bool   `json:"paused"`
	}
	if err := json.Unmarshal(listed, &queues); err != nil || len(queues) == 0 {
		return errors.New("the snapshot has no queue in database 0 under the prefix of /etc/kelpie/kelpie.yaml")
	}
	var running strings.Builder
	for _, q := range queues {
		if !q.Paused {
			fmt.Fprintln(&running, q.Queue)
		}
	}
	if err := writeFile(filepath.Join(h.data, "paused-by-restore"), running.String()); err != nil {
		return err
	}
	for _, args := range [][]string{{"machines", "forget-nodes"}, {"queues"}, {"queues", "pause", "--all"}} {
		out, err := kelpie(ctx, env, args...)
		if err != nil {
			return err
		}
		fmt.Fprintf(h.stdout, "%s", out)
	}
	return nil
}

func (h *host) restore(ctx context.Context, argument string) error {
	if argument != "" || term.IsTerminal(int(os.Stdin.Fd())) {
		return errors.New("restore reads its standard input: write restore <FILE")
	}
	for _, address := range h.all {
		for _, port := range []string{redisPort, sentinelPort} {
			if conn, err := h.link(address, port, askTimeout).dial(ctx, login{}); err == nil {
				_ = conn.Close() // nothing was sent
				return fmt.Errorf("Redis or the Sentinel still runs on %s, and would undo the restore", address)
			}
		}
	}
	return h.initialize(ctx, h.self, os.Stdin)
}

// backup writes a snapshot of the master to standard output. It buffers the snapshot on this machine's disk if
// there is room, and otherwise streams it directly.
func (h *host) backup(ctx context.Context) error {
	if term.IsTerminal(int(os.Stdout.Fd())) {
		return errors.New("backup writes to its standard output: add >FILE")
	}
	ctx, stop := untilSignal(ctx)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	all := h.links(sentinelPort, askTimeout)
	defer all.close()
	master, _ := h.askSentinels(ctx, all, nil).newest()
	if master == "" {
		return errors.New("fewer than two Sentinels answer")
	}
	source := h.link(master, redisPort, ownTimeout)
	defer source.close()
	room := h.roomBeside(source.info(ctx).number("used_memory"))
	if err := h.copyByDisk(ctx, source, room); !errors.As(err, new(noRoomError)) {
		return err
	}
	return source.fetchSnapshot(ctx, h.stdout, h.nodeSettings())
}

// copyByDisk stores a snapshot in a temporary file, and prints it from there. That frees the master quickly even if
// the reader is behind a slow network. While the master sends a snapshot, it can neither rewrite its file nor send
// a full copy to a replica.
func (h *host) copyByDisk(ctx context.Context, source *link, room int64) error {
	if room <= 0 {
		return noRoomError(0)
	}
	snapshot, err := os.CreateTemp(h.data, "backup.*")
	if err != nil {
		return err
	}
	defer snapshot.Close()
	if err := errors.Join(os.Remove(snapshot.Name()), source.saveSnapshot(ctx, snapshot, room, h.nodeSettings())); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = snapshot.Close() })() // ends the copy
	_, err = io.Copy(h.stdout, io.NewSectionReader(snapshot, 0, room))
	return err
}

func (h *host) waitForReserve(ctx context.Context, argument string) error {
	seconds, err := strconv.ParseUint(cmp.Or(argument, "600"), 10, 32)
	if err != nil {
		return fmt.Errorf("wait %s: must be a number of seconds", argument)
	}
	for end := uptime() + time.Duration(seconds)*time.Second; ; {
		if status, _ := kelpie(ctx, nil, "machines", "--json"); bytes.Contains(status, []byte(`"whole":true`)) {
			return nil
		}
		if uptime() >= end || !sleep(ctx, time.Second) {
			return fmt.Errorf(`the reserve is not whole after %d s; "kelpie machines" says why`, seconds)
		}
	}
}
