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

const (
	tailLength = 16
	digestSize = 16 // hexadecimal digits
)

// Tail holds the digests of the last 16 writes of a copy, in hexadecimal. A copy with fewer writes has no tail.
// Only a whole tail counts as a match, because many single writes occur again and again.
type Tail string

func (t Tail) digests() (all []uint64) {
	for text := range slices.Chunk([]byte(t), digestSize) {
		digest, _ := strconv.ParseUint(string(text), 16, 64) // a wrong one is never found
		all = append(all, digest)
	}
	return all
}

// progress is what is known after some writes.
type progress struct {
	count   int64
	recent  [tailLength]uint64 // write n, from 0, is at n % tailLength
	stamp   Stamp
	matches []match // one for each tail
}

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

// writes follows the commands of a server's files. SELECT, MULTI and EXEC do not count as writes,
// since they differ between a master and its replicas.
type writes struct {
	tails  []Tail
	wanted [][]uint64

	committed progress // without an open transaction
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

// read returns the length of the whole writes. A partial one at the end is no error.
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

// parser reads one command after the other. It returns io.EOF also within a command.
type parser struct {
	in     *bufio.Reader
	offset int64

	// of the last command
	digest *xxhash.Digest
	words  int       // 0 for an annotation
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
