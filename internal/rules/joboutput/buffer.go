// Package joboutput contains the rules for a job's output, which is the text that an attempt writes and that people
// can follow while it runs. The rules say how much of the text a writer keeps, how often it sends the text, and
// what a page or a terminal shows. The clients for Python and TypeScript follow the same rules for writers. Package
// store keeps the text in Redis.
//
// A job can write far more text than Redis should store. So only the first 64,000 and the last 192,000 bytes are
// kept, and a writer sends about 64,000 bytes a second at most. If a job writes faster, its Buffer drops the middle
// of the text, so that the job never has to wait.
package joboutput

import (
	"bytes"
	"time"
	"unicode/utf8"
)

// HeadSize and TailSize are how many bytes are kept of the start and of the end of an attempt's output.
const (
	HeadSize = 64_000
	TailSize = 192_000
)

// LastSendWait is how long the end of the output may delay the result of its attempt.
const LastSendWait = 2 * time.Second

// Pause returns how long a writer waits after it has sent the given number of bytes: one second for each 64,000
// bytes, and at least 100 ms.
func Pause(sent int) time.Duration {
	const bytesPerSecond = 64_000
	return max(100*time.Millisecond, time.Duration(sent)*time.Second/bytesPerSecond)
}

// Piece is a part of an output. Offset is the number of bytes before it, including bytes that were dropped.
type Piece struct {
	Offset int64
	Text   []byte
}

// End returns the offset of the first byte after the piece.
func (p Piece) End() int64 { return p.Offset + int64(len(p.Text)) }

// Buffer holds the text of an output that has not been sent yet. It keeps only text within the first HeadSize and
// the last TailSize bytes. The text is always valid UTF-8, and is cut only between characters. The zero value is an
// empty buffer. A Buffer is not safe for concurrent use.
type Buffer struct {
	head, tail Piece
	size       int64  // how many bytes were added in all
	split      []byte // the first bytes of a character whose rest is not written yet
	room       []byte // reused for the tail of a large output, to spare the garbage collector
}

var replacement = []byte(string(utf8.RuneError))

// Add appends bytes. A character may be split between two calls.
func (b *Buffer) Add(p []byte) {
	if len(b.split) > 0 {
		p = append(b.split, p...)
	}
	whole := WholeCharacters(p)
	b.split = bytes.Clone(p[len(whole):])
	if !utf8.Valid(whole) {
		whole = bytes.ToValidUTF8(whole, replacement)
	}
	b.add(whole)
}

// End marks the end of the output. If the last character is incomplete, End adds the replacement character in its
// place.
func (b *Buffer) End() {
	if len(b.split) > 0 {
		b.split = nil
		b.add(replacement)
	}
}

func (b *Buffer) add(text []byte) {
	if b.size < HeadSize {
		rest := FromCharacter(text[min(len(text), int(HeadSize-b.size)):])
		b.head.Text = append(b.head.Text, text[:len(text)-len(rest)]...)
		b.size, text = b.head.End(), rest
	}
	b.size += int64(len(text))
	if len(text) >= TailSize {
		b.tail.Text, text = nil, text[len(text)-TailSize:]
	}
	if size := len(b.tail.Text) + len(text); size > TailSize && size > cap(b.tail.Text) {
		if b.room == nil {
			b.room = make([]byte, 0, 3*TailSize)
		}
		b.tail.Text = append(b.room, b.tail.Text...)
	}
	tail := append(b.tail.Text, text...)
	tail = FromCharacter(tail[max(len(tail)-TailSize, 0):])
	b.tail = Piece{b.size - int64(len(tail)), tail}
}

// Unsent returns the unsent text of the head and of the tail, as up to two pieces. They are copies, so later calls
// do not change them.
func (b *Buffer) Unsent() (pieces []Piece) {
	for _, p := range []Piece{b.head, b.tail} {
		if len(p.Text) > 0 {
			pieces = append(pieces, Piece{p.Offset, bytes.Clone(p.Text)})
		}
	}
	return pieces
}

// Sent drops the text before offset. Call it once that text has been sent.
func (b *Buffer) Sent(offset int64) {
	for _, p := range []*Piece{&b.head, &b.tail} {
		if offset >= p.End() {
			*p = Piece{Offset: p.End()}
		} else if offset > p.Offset {
			*p = Piece{offset, p.Text[offset-p.Offset:]}
		}
	}
}

// WholeCharacters returns text without an incomplete character at its end.
func WholeCharacters(text []byte) []byte {
	for i := max(len(text)-utf8.UTFMax+1, 0); i < len(text); i++ {
		if !utf8.FullRune(text[i:]) {
			return text[:i]
		}
	}
	return text
}

// FromCharacter returns text without the last bytes of a character that began before it.
func FromCharacter(text []byte) []byte {
	for len(text) > 0 && !utf8.RuneStart(text[0]) {
		text = text[1:]
	}
	return text
}
