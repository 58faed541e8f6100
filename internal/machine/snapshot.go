package machine

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
)

// A backup needs a snapshot of a Redis that may be on another machine. The code here gets one as a replica would,
// with the command SYNC, and streams it without holding it in memory. The backup is usually written to the disk
// that the local Redis syncs to for each call. So it is written in small pieces with pauses, or it would slow down
// all calls.

// silenceLimit is how long a transfer may go without data. A Redis that is still preparing a snapshot sends an
// empty line each second.
const silenceLimit = time.Minute

// fetchSnapshot writes a snapshot of the server, with the settings of the nodes inserted: see aof.AddNote.
func (l *link) fetchSnapshot(ctx context.Context, to io.Writer, settings []byte) error {
	return aof.AddNote(to, settings, func(w io.Writer) error { return l.sync(ctx, w) })
}

// sync asks a server for a snapshot as a replica would. It needs constant memory.
func (l *link) sync(ctx context.Context, to io.Writer) error {
	as := l.login()
	conn, err := l.dial(ctx, as)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // ends a read
	in := bufio.NewReaderSize(patientReader{conn}, 64<<10)
	var reply string
	for _, command := range [][]string{{"auth", as.user, as.password}, {"replconf", "capa", "eof", "rdb-only", "1"}, {"sync"}} {
		if reply, err = exchange(conn, in, command); err != nil {
			return fmt.Errorf("%s: %w", command[0], err)
		}
	}
	if mark, ok := strings.CutPrefix(reply, "$EOF:"); ok {
		return netio.CopyUntil(to, in, []byte(mark))
	}
	// With "repl-diskless-sync no", the reply gives the length instead of an end mark.
	_, err = io.CopyN(to, in, number(strings.TrimPrefix(reply, "$")))
	return err
}

// exchange sends a command, and returns the first line of the reply.
func exchange(out io.Writer, in *bufio.Reader, command []string) (line string, _ error) {
	text := fmt.Sprintf("*%d\r\n", len(command))
	for _, word := range command {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	_, err := io.WriteString(out, text)
	for err == nil && line == "" {
		line, err = in.ReadString('\n')
		line = strings.TrimSpace(line)
	}
	if refusal, ok := strings.CutPrefix(line, "-"); ok {
		return "", errors.New(refusal)
	}
	return line, err
}

// patientReader fails after silenceLimit without data.
type patientReader struct{ net.Conn }

func (r patientReader) Read(p []byte) (int, error) {
	if err := r.SetReadDeadline(time.Now().Add(silenceLimit)); err != nil {
		return 0, err
	}
	return r.Conn.Read(p)
}

// syncEvery is how many bytes of a backup are written between two syncs. A disk with 10 MB/s needs 50 ms for them,
// which the keeper does not yet count as slow.
const syncEvery = 512 << 10

// gentleFile writes a snapshot to the disk that Redis uses. A sync of Redis waits for all that was written to that
// disk meanwhile, so gentleFile syncs after each small piece, and then pauses for as long as the sync took. Beyond
// room bytes it writes nothing more, but keeps counting, so that the caller learns the snapshot's size.
type gentleFile struct {
	file interface {
		io.Writer
		Sync() error
	}
	room, size, synced int64
}

func (g *gentleFile) Write(p []byte) (int, error) {
	g.size += int64(len(p))
	if !g.fits() {
		return len(p), nil
	}
	n, err := g.file.Write(p)
	if err == nil && g.size-g.synced >= syncEvery {
		began := uptime()
		err = g.file.Sync()
		g.synced = g.size
		time.Sleep(min(uptime()-began, time.Second))
	}
	return n, err
}

func (g *gentleFile) fits() bool { return g.size <= g.room }

// noRoomError says that a snapshot did not fit on the disk. Its value is the snapshot's size in bytes.
type noRoomError int64

func (noRoomError) Error() string { return "it would take room on the disk that Redis needs" }

// saveSnapshot writes at most room bytes into an empty file, and syncs it.
func (l *link) saveSnapshot(ctx context.Context, f *os.File, room int64, settings []byte) error {
	g := &gentleFile{file: f, room: room}
	if err := l.fetchSnapshot(ctx, g, settings); err != nil {
		return err
	}
	if !g.fits() {
		return noRoomError(g.size)
	}
	return f.Sync()
}
