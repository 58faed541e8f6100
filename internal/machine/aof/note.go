package aof

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc64"
	"io"
	"slices"
)

// A snapshot can carry a note, as an auxiliary field, which Redis skips. It comes right after the name of
// the format, where no payload of a job can pose as one.
const (
	headerSize = 9                             // such as REDIS0010
	noteStart  = "\xfa\x0fkelpie-settings\x80" // the opcode, the name with its length, and the sign of a length of 32 bits

	// MaxNote leaves the fields of Redis within the part that check_backup of the scripts reads.
	MaxNote = 1_900_000

	// NoteWithin is how much of a snapshot ReadNote reads at most.
	NoteWithin = headerSize + len(noteStart) + 4 + MaxNote
)

// ReadNote returns nil for a snapshot without a note.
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

// AddNote lets write make a snapshot, and copies it with a note and a new checksum. It fails if the old
// checksum is wrong. It leaves out a note that is empty, or longer than MaxNote.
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
