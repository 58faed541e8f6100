// Package page formats the results of "kelpie chaos" and "kelpie bench" for people: as one HTML page, and as text
// tables for a terminal. The caller fills a Page with facts, tables and charts, and this package knows nothing of
// what they mean.
//
// The page is a single file that loads nothing, so it can be passed on and opened anywhere. Style and charts are
// inside it, it has no script, and a policy in its head forbids every request. Charts are SVG and take their
// colours from the style, so they suit light screens, dark screens and paper.
package page

import (
	"bytes"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Page is a whole page. Empty parts are left out.
type Page struct {
	Title    string
	Verdict  string // PASS, FAIL or UNKNOWN
	Summary  string
	Problems []string
	Key      []Fact // the most important figures, shown large
	Sections []Section
	Footer   string
}

// Section is a part of a page with a heading.
type Section struct {
	Title    string
	Text     string
	Facts    []Fact
	Timeline *Timeline
	Charts   []Chart
	Tables   []Table // those without rows are left out
	List     []string
	Output   string // the text that a program has printed
}

// Fact is a name with its value.
type Fact struct{ Name, Value string }

// Table has rows of cells below a head.
type Table struct {
	Caption string // on the page only
	Numbers []int  // columns that are aligned to the right
	Head    []string
	Rows    [][]string
}

//go:embed page.html
var pageText string

//go:embed style.css
var style string

var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"style": func() template.CSS { return template.CSS(style) },
	"plot":  newPlot,
	"class": func(cell string) string {
		switch cell {
		case "PASS", "FAIL", "UNKNOWN":
			return strings.ToLower(cell)
		}
		return ""
	},
}).Parse(pageText))

// HTML returns the page.
func (p *Page) HTML() ([]byte, error) {
	var b bytes.Buffer
	if err := pageTemplate.Execute(&b, p); err != nil {
		return nil, fmt.Errorf("page %q: %w", p.Title, err)
	}
	return b.Bytes(), nil
}

// IsNumber reports whether a column is aligned to the right.
func (t Table) IsNumber(column int) bool { return slices.Contains(t.Numbers, column) }

// mostCell is how many characters of a cell the text table shows.
const mostCell = 70

// Text writes the table as text after an empty line, each column as wide as its
// widest cell. Without rows it writes nothing.
func (t Table) Text(w io.Writer) {
	if len(t.Rows) == 0 {
		return
	}
	rows := append([][]string{t.Head}, t.Rows...)
	width := make([]int, len(t.Head))
	for _, row := range rows {
		for i, cell := range row {
			width[i] = max(width[i], utf8.RuneCountInString(Clean(cell, mostCell)))
		}
	}
	fmt.Fprintln(w)
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			format := "%-*s  "
			if t.IsNumber(i) {
				format = "%*s  "
			}
			fmt.Fprintf(&line, format, width[i], Clean(cell, mostCell))
		}
		fmt.Fprintln(w, strings.TrimRight(line.String(), " "))
	}
}

// Clean makes a text safe to print in a terminal. It replaces unprintable characters, which could move the cursor,
// by spaces, and cuts the text to most characters.
func Clean(text string, most int) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most-1]) + "…"
	}
	return text
}

// Count formats a whole number in groups of three digits, such as 12,345.
func Count[T ~int | ~int64](n T) string {
	text := strconv.FormatInt(int64(n), 10)
	sign := ""
	if n < 0 {
		sign, text = "-", text[1:]
	}
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return sign + text
}

// Decimal formats a number with up to digits decimal places, without trailing zeros.
func Decimal(v float64, digits int) string {
	text := strconv.FormatFloat(v, 'f', digits, 64)
	if digits == 0 {
		return text
	}
	return strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
}
