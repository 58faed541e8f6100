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

// silenceLimit ends a transfer. A Redis that prepares a snapshot sends an empty line each second.
const silenceLimit = time.Minute

// fetchSnapshot writes a snapshot with the settings of the nodes in it.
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
	_, err = io.CopyN(to, in, number(strings.TrimPrefix(reply, "$"))) // with repl-diskless-sync no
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

// syncEvery is in bytes. A disk of 10 MB/s writes them in 50 ms, which the keeper does not take for slow.
const syncEvery = 512 << 10

// gentleFile writes a snapshot to the disk of Redis, whose own syncs wait for all that is written meanwhile.
// So it syncs in small pieces, and then rests for as long as that took. Beyond its room it only counts.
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

// noRoomError has the size of a snapshot that has not fitted.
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
