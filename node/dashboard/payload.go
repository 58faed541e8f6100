package dashboard

import (
	"bytes"
	"encoding/json"
	"html/template"
	"regexp"
	"strings"
	"unicode/utf8"
)

// A payload or a result can be large, and can contain any bytes. Before a page shows it, it is cut to about 48 KiB
// of HTML, and JSON is indented and coloured. Control characters, marks that change the direction of text, and invalid
// bytes are turned into escapes. Other invisible characters, such as a zero-width space, stay as they are. The page
// says if anything was cut or escaped, and the exact bytes remain available as a download.

// maxContent is roughly the most bytes of HTML that one payload or result may take on a page.
const maxContent = 48 << 10

// content is a payload or a result as a page shows it.
type content struct {
	HTML         template.HTML
	Size         int
	Format       string
	Cut, Escaped bool // the end is missing; some characters are shown as escapes
}

func contentOf(raw []byte) content {
	head := string(raw[:min(len(raw), maxContent+1)])
	text := visible(head)
	c := content{Size: len(raw), Format: "text", Escaped: text != head}
	if !utf8.Valid(raw) {
		c.Format = "not UTF-8"
	} else if json.Valid(raw) {
		c.Format = "JSON"
		c.HTML, c.Cut = highlight(head)
		c.Cut = c.Cut || len(head) < len(raw)
		return c
	}
	shown := excerpt(text, maxContent)
	c.HTML, c.Cut = template.HTML(template.HTMLEscapeString(shown)), shown != text
	return c
}

// jsonObject encodes valid JSON values as one object. It returns nil if there are no values.
func jsonObject(values map[string]json.RawMessage) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	if e.SetEscapeHTML(false); len(values) == 0 || e.Encode(values) != nil {
		return nil
	}
	return bytes.TrimSpace(b.Bytes())
}

// excerpt returns as much of visible(s) as fits into room bytes after HTML escaping. It appends "…" if it has cut
// the text.
func excerpt(s string, room int) string {
	s = visible(s)
	for i, c := range s {
		if room -= utf8.RuneLen(c); strings.ContainsRune(`<>&'"+`, c) {
			room -= len("&#34;") - 1
		}
		if room < 0 {
			return s[:i] + "…"
		}
	}
	return s
}

var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|\[\]|\{\}|[\w.+-]+|\S`)

// highlight indents and colours the start of a JSON text, and keeps its numbers and the order of its keys. It does
// not use json.Indent, which has no size limit: with deep nesting, its output is thousands of times larger than the
// input.
func highlight(text string) (html template.HTML, cut bool) {
	var b strings.Builder
	depth := 0
	newLine := func(change int) string {
		depth += change
		return "\n" + strings.Repeat("  ", depth)
	}
	tokens := jsonToken.FindAllString(text, -1)
	for i, token := range tokens {
		if b.Len() > maxContent {
			return template.HTML(b.String()), true
		}
		switch token {
		case "{", "[":
			b.WriteString(token + newLine(1))
		case "}", "]":
			b.WriteString(newLine(-1) + token)
		case ",":
			b.WriteString(token + newLine(0))
		case ":":
			b.WriteString(": ")
		default:
			tag := "u"
			if i+1 < len(tokens) && tokens[i+1] == ":" {
				tag = "b"
			} else if token[0] == '"' {
				tag = "i"
			}
			shown := excerpt(token, maxContent-b.Len())
			cut = cut || shown != visible(token)
			b.WriteString("<" + tag + ">" + template.HTMLEscapeString(shown) + "</" + tag + ">")
		}
	}
	return template.HTML(b.String()), cut
}
