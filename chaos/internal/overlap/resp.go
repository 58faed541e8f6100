package overlap

import (
	"bytes"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// decode reads a complete value of RESP. It knows the types that our scripts return: lists,
// strings and integers. All others are nil.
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

// encode appends a value of decode.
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
