package netio

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
)

// Some streams do not announce their length, and end with an agreed mark instead. Redis sends a snapshot in that
// way, and Kelpie delimits the output of a command over SSH in that way. Such a stream may be too large for memory,
// and the mark may be split between two reads.

// CopyUntil copies the bytes before the first mark from the reader to the writer, and consumes the mark. If the
// stream ends without the mark, the error wraps io.ErrUnexpectedEOF.
func CopyUntil(to io.Writer, in *bufio.Reader, mark []byte) error {
	for {
		if _, err := in.Peek(len(mark)); err == io.EOF {
			return fmt.Errorf("the data have ended early: %w", io.ErrUnexpectedEOF)
		} else if err != nil {
			return err
		}
		block, _ := in.Peek(in.Buffered()) // cannot fail: these bytes are buffered
		length := bytes.Index(block, mark)
		if length == 0 {
			_, err := in.Discard(len(mark))
			return err
		}
		if length < 0 {
			length = len(block) - len(mark) + 1 // keep the rest, which may be the beginning of the mark
		}
		if _, err := to.Write(block[:length]); err != nil {
			return err
		}
		_, _ = in.Discard(length) // cannot fail: these bytes are buffered
	}
}
