package netio

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
)

// CopyUntil copies what comes before a mark, and skips the mark. Without one it returns io.ErrUnexpectedEOF.
func CopyUntil(to io.Writer, in *bufio.Reader, mark []byte) error {
	for {
		if _, err := in.Peek(len(mark)); err == io.EOF {
			return fmt.Errorf("the data have ended early: %w", io.ErrUnexpectedEOF)
		} else if err != nil {
			return err
		}
		block, _ := in.Peek(in.Buffered()) // they are in the buffer
		length := bytes.Index(block, mark)
		if length == 0 {
			_, err := in.Discard(len(mark))
			return err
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
