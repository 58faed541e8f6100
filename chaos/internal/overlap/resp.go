package overlap

import (
	"bytes"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// The proxy hands replies to this package as raw bytes in Redis's protocol, RESP. To add a job to a reply or to
// change a token in it, the package decodes the reply into Go values, edits them, and encodes them again. Only the
// types that Kelpie's scripts return are supported. The proxy has already read a complete value, so decode does not
// check lengths.

// decode decodes the first value in raw, and returns the remaining bytes. A list becomes []any, a string becomes
// string, and an integer becomes int64. Any other value becomes nil.
func decode(raw []byte) (value any, rest []byte) {
	line, rest, _ := bytes.Cut(raw, []byte("\r\n"))
	if len(line) == 0 {
		return nil, rest
	}
	switch n := jobdata.ParseInt(string(line[1:])); {
	case line[0] == ':':
		return n, rest
	case line[0] == '$' && n >= 0:
		return string(rest[:n]), rest[n+2:]
	case line[0] == '*' && n >= 0:
		list := make([]any, n)
		for i := range list {
			list[i], rest = decode(rest)
		}
		return list, rest
	}
	return nil, rest
}

// encode appends the RESP form of a value to raw. It is the inverse of decode.
func encode(raw []byte, value any) []byte {
	switch v := value.(type) {
	case int64:
		return fmt.Appendf(raw, ":%d\r\n", v)
	case string:
		return fmt.Appendf(raw, "$%d\r\n%s\r\n", len(v), v)
	case []any:
		raw = fmt.Appendf(raw, "*%d\r\n", len(v))
		for _, part := range v {
			raw = encode(raw, part)
		}
		return raw
	}
	return append(raw, "$-1\r\n"...)
}
