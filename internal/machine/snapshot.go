package machine

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// silenceLimit ends a transfer. A Redis that prepares a snapshot sends an empty line each second.
const silenceLimit = time.Minute

// fetchSnapshot asks a server for a snapshot as a replica would. It needs constant memory.
func (l *link) fetchSnapshot(ctx context.Context, to io.Writer) error {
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
		return copyUntil(to, in, []byte(mark))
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

// copyUntil copies what comes before a mark.
func copyUntil(to io.Writer, in *bufio.Reader, mark []byte) error {
	for {
		if _, err := in.Peek(len(mark)); err != nil {
			return fmt.Errorf("the snapshot has ended early: %w", err)
		}
		block, _ := in.Peek(in.Buffered()) // they are in the buffer
		length := bytes.Index(block, mark)
		if length == 0 {
			return nil
		}
		if length < 0 {
			length = len(block) - len(mark) + 1 // the rest may be the mark's beginning
		}
		if _, err := to.Write(block[:length]); err != nil {
			return err
		}
		_, _ = in.Discard(length) // they are in the buffer
	}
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
func (l *link) saveSnapshot(ctx context.Context, f *os.File, room int64) error {
	g := &gentleFile{file: f, room: room}
	if err := l.fetchSnapshot(ctx, g); err != nil {
		return err
	}
	if !g.fits() {
		return noRoomError(g.size)
	}
	return f.Sync()
}
