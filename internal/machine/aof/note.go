package aof

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc64"
	"io"
	"slices"
)

// A backup must contain the settings of the nodes, and still be one ordinary RDB file that Redis can load. So the
// settings are inserted into the snapshot as a "note": an auxiliary field, which Redis skips when it loads the
// file. The note stands directly after the file's header. ReadNote looks only there, so a job's payload cannot pose
// as a note.
//
// AddNote inserts the note while the snapshot streams through, and recomputes the checksum at its end.

const (
	headerSize = 9 // such as REDIS0010
	// noteStart is the opcode of an auxiliary field, its name with the length, and the marker for a 32-bit length.
	noteStart = "\xfa\x0fkelpie-settings\x80"

	// MaxNote is the largest note in bytes. The shell function check_backup looks for Redis's own fields in the
	// first 2,000,000 bytes of a backup, and they follow the note.
	MaxNote = 1_900_000

	// NoteWithin is how much of a snapshot ReadNote reads at most.
	NoteWithin = headerSize + len(noteStart) + 4 + MaxNote
)

// ReadNote returns the note of a snapshot, or nil if the snapshot has none.
func ReadNote(snapshot io.Reader) ([]byte, error) {
	head, err := io.ReadAll(io.LimitReader(snapshot, int64(NoteWithin)))
	rest, found := bytes.CutPrefix(head[min(headerSize, len(head)):], []byte(noteStart))
	if err != nil || !found {
		return nil, err
	}
	if len(rest) < 4 || int(binary.BigEndian.Uint32(rest)) > len(rest)-4 {
		return nil, errors.New("its settings have lost their end")
	}
	return rest[4 : 4+binary.BigEndian.Uint32(rest)], nil
}

// AddNote calls write to produce a snapshot, and passes the snapshot on with the note inserted and a new checksum.
// It fails if the snapshot's own checksum is wrong. A note that is empty or longer than MaxNote is left out, and
// the snapshot then passes through unchecked.
func AddNote(to io.Writer, note []byte, write func(io.Writer) error) error {
	if len(note) == 0 || len(note) > MaxNote {
		return write(to)
	}
	w := &noteWriter{to: to, oldSum: ^uint64(0), newSum: ^uint64(0)} // see CheckSnapshot
	w.field = slices.Concat([]byte(noteStart), binary.BigEndian.AppendUint32(nil, uint32(len(note))), note)
	if err := write(w); err != nil {
		return err
	}
	if w.field != nil {
		return errors.New("the snapshot has lost its end")
	}
	if stored := binary.LittleEndian.Uint64(w.held); stored != 0 && stored != ^w.oldSum {
		return errors.New("the snapshot has a wrong checksum")
	}
	_, err := to.Write(binary.LittleEndian.AppendUint64(nil, ^w.newSum))
	return err
}

// noteWriter inserts a field after the header of a snapshot. It holds back the last 8 bytes that it has seen, so
// that the old checksum is never written.
type noteWriter struct {
	to             io.Writer
	field          []byte // nil once it is written
	held           []byte // the last bytes, which may be the checksum
	oldSum, newSum uint64
}

func (w *noteWriter) Write(p []byte) (int, error) {
	w.held = append(w.held, p...)
	if w.field != nil && len(w.held) < headerSize+sumSize {
		return len(p), nil
	}
	block := w.held[:len(w.held)-sumSize]
	w.oldSum = crc64.Update(w.oldSum, snapshotSum, block)
	if w.field != nil {
		block, w.field = slices.Concat(block[:headerSize], w.field, block[headerSize:]), nil
	}
	w.newSum = crc64.Update(w.newSum, snapshotSum, block)
	_, err := w.to.Write(block)
	w.held = append(w.held[:0], w.held[len(w.held)-sumSize:]...)
	return len(p), err
}
