package aof

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// To compare two copies of the data, each must be searched for the other's last 16 writes. The append-only files
// can be far larger than memory, so the search streams through them. It parses each command, reduces it to a 64-bit
// digest, and keeps only the latest 16 digests. On the way it picks up the last stamp (see compare.go). A
// transaction that was cut off before its EXEC does not count, because Redis would not load it either.

const (
	tailLength = 16
	digestSize = 16 // hexadecimal digits
)

// Tail holds the digests of the last 16 writes of a copy, in hexadecimal. A copy with fewer writes has no tail.
// Only a whole tail counts as a match, because many single writes occur again and again.
type Tail string

func (t Tail) digests() (all []uint64) {
	for text := range slices.Chunk([]byte(t), digestSize) {
		digest, _ := strconv.ParseUint(string(text), 16, 64) // a malformed digest just never matches
		all = append(all, digest)
	}
	return all
}

// progress is what the search knows after some number of writes.
type progress struct {
	count   int64
	recent  [tailLength]uint64 // a ring of digests: write n, counted from 0, is at n % tailLength
	stamp   Stamp
	matches []match // one for each tail that is searched for
}

// match says how often a tail was found, and after how many writes its last occurrence ended.
type match struct{ times, countAt int64 }

func (p *progress) set(to *progress) {
	matches := append(p.matches[:0], to.matches...)
	*p = *to
	p.matches = matches
}

func (p *progress) endsWith(tail []uint64) bool {
	if len(tail) != tailLength || p.count < tailLength {
		return false
	}
	for back := int64(1); back <= tailLength; back++ {
		if p.recent[(p.count-back)%tailLength] != tail[tailLength-back] {
			return false
		}
	}
	return true
}

// writes follows the commands in the files of one server. SELECT, MULTI and EXEC do not count as writes, because
// they differ between the files of a master and of its replicas.
type writes struct {
	tails  []Tail
	wanted [][]uint64 // the digests of each of tails

	committed progress // up to the last write outside of an open transaction
	current   progress
}

func newWrites(tails []Tail) *writes {
	w := &writes{tails: tails}
	for _, t := range tails {
		w.wanted = append(w.wanted, t.digests())
	}
	w.committed.matches = make([]match, len(tails))
	return w
}

// read follows the commands of one file, and returns the offset at which its last complete write ends. A partial
// write at the end is not an error.
func (w *writes) read(file io.Reader) (whole int64, _ error) {
	w.current.set(&w.committed)
	in := &parser{in: bufio.NewReaderSize(file, 256<<10), digest: xxhash.New()}
	for inTransaction := false; ; {
		switch err := in.next(); {
		case err == io.EOF:
			return whole, nil
		case err != nil:
			return whole, err
		case in.is("multi"):
			inTransaction = true
		case in.is("exec"):
			inTransaction = false
		case in.words > 0 && !in.is("select"):
			w.add(in)
		}
		if !inTransaction {
			w.committed.set(&w.current)
			whole = in.offset
		}
	}
}

func (w *writes) add(command *parser) {
	p := &w.current
	p.recent[p.count%tailLength] = command.digest.Sum64()
	p.count++
	for i, tail := range w.wanted {
		if p.endsWith(tail) {
			p.matches[i] = match{p.matches[i].times + 1, p.count}
		}
	}
	if first := command.first; command.words == len(first) && command.is("hset") &&
		bytes.HasSuffix(first[1], []byte(stampKey)) && string(first[2]) == StampField {
		p.stamp = parseStamp(string(first[3]))
	}
}

// results returns the copy's own tail, its last stamp, and how many writes follow each tail that was searched for.
// A tail that occurs more than once counts as not found, because its position is ambiguous.
func (w *writes) results() (Tail, Stamp, map[Tail]int64) {
	p, after := &w.committed, map[Tail]int64{}
	var tail strings.Builder
	for n := p.count - tailLength; n >= 0 && n < p.count; n++ {
		fmt.Fprintf(&tail, "%0*x", digestSize, p.recent[n%tailLength])
	}
	for i, m := range p.matches {
		after[w.tails[i]] = NotFound
		if m.times == 1 {
			after[w.tails[i]] = p.count - m.countAt
		}
	}
	return Tail(tail.String()), p.stamp, after
}

var errNoCommand = errors.New("this is no command of Redis")

// parser reads one command after the other. It also returns io.EOF if the file ends within a command.
type parser struct {
	in     *bufio.Reader
	offset int64

	// These describe the command that was read last.
	digest *xxhash.Digest
	words  int       // 0 for an annotation, which is a line that begins with #
	first  [4][]byte // its first words, if they are short
}

func (p *parser) is(name string) bool {
	return p.words > 0 && bytes.EqualFold(p.first[0], []byte(name))
}

func (p *parser) next() (err error) {
	p.digest.Reset()
	line, err := p.line("*#")
	if err != nil || line[0] == '#' {
		p.words = 0
		return err
	}
	if p.words, err = count(line); err == nil && p.words == 0 {
		return errNoCommand
	}
	for i := 0; i < p.words && err == nil; i++ {
		err = p.word(i)
	}
	return err
}

// line reads a line that must begin with one of the marks.
func (p *parser) line(marks string) ([]byte, error) {
	const longest = 64
	line, err := p.in.ReadSlice('\n')
	if len(line) > longest || len(line) > 0 && strings.IndexByte(marks, line[0]) < 0 {
		return nil, errNoCommand
	}
	p.take(line)
	return line, err
}

// count reads the number of a line such as "*3\r\n".
func count(line []byte) (int, error) {
	n, err := strconv.Atoi(string(bytes.TrimSuffix(line[1:], []byte("\r\n"))))
	if err != nil || n < 0 {
		return 0, errNoCommand
	}
	return n, nil
}

func (p *parser) word(i int) error {
	const short = 256
	line, err := p.line("$")
	if err != nil {
		return err
	}
	size, err := count(line)
	if err != nil {
		return err
	}
	if i < len(p.first) {
		p.first[i] = p.first[i][:0]
	}
	for rest := size; rest > 0; {
		part, err := p.bytes(min(rest, p.in.Size()))
		if err != nil {
			return err
		}
		if i < len(p.first) && size <= short {
			p.first[i] = append(p.first[i], part...)
		}
		rest -= len(part)
	}
	end, err := p.bytes(len("\r\n"))
	if err == nil && string(end) != "\r\n" {
		return errNoCommand
	}
	return err
}

// bytes returns the next n bytes, which are valid until the next read.
func (p *parser) bytes(n int) ([]byte, error) {
	part, err := p.in.Peek(n)
	p.take(part)
	_, _ = p.in.Discard(len(part)) // they are in the buffer
	return part, err
}

func (p *parser) take(part []byte) {
	_, _ = p.digest.Write(part) // it never fails
	p.offset += int64(len(part))
}
