package redisclock

import (
	"bufio"
	"bytes"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// message is a command or a reply in the protocol of Redis.
type message struct {
	raw   []byte
	words []string // its bulk strings
}

// read appends one value, with all that is nested in it.
func (m *message) read(in *bufio.Reader) error {
	line, err := in.ReadBytes('\n')
	if err != nil {
		return err
	}
	m.raw = append(m.raw, line...)
	n, _ := strconv.Atoi(string(bytes.TrimSpace(line[1:]))) // only the types below have a length
	switch line[0] {
	case '$', '=': // strings
		if n >= 0 {
			text := make([]byte, n+len("\r\n"))
			_, err = io.ReadFull(in, text)
			m.raw = append(m.raw, text...)
			m.words = append(m.words, string(text[:n]))
		}
	case '%': // a map
		n *= 2
		fallthrough
	case '*', '~': // an array, a set
		for ; n > 0 && err == nil; n-- {
			err = m.read(in)
		}
	}
	return err
}

// blocks recognizes BLPOP and XREAD BLOCK, the commands that Kelpie waits with. A timeout of 0 is none.
func (m *message) blocks() (timeout time.Duration, ok bool) {
	var text string
	switch name, i := strings.ToLower(m.words[0]), slices.Index(m.words, "block"); {
	case name == "blpop":
		text = m.words[len(m.words)-1] + "s"
	case name == "xread" && i > 0:
		text = m.words[i+1] + "ms"
	default:
		return 0, false
	}
	timeout, err := time.ParseDuration(text)
	return timeout, err == nil
}

func isNull(reply []byte) bool { return string(reply) == "*-1\r\n" || string(reply) == "_\r\n" }
