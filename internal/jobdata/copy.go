package jobdata

import (
	"slices"
	"strings"
)

// A copy has each option of the stored job, also one that this release does not know, but for these.
// lua/header.lua explains the letters.
const (
	optionsOfOneJob  = "acdfhijknpsvwyz" // they belong to its life, its flow or its enqueue
	optionsOfRequest = "gmoqu"           // the request of the copy has them, since they may change
	optionsOfFlow    = "elr"             // a flow awaits and keeps its jobs for itself
)

// awaitMillis is the retention of a job that is only awaited, as a header has it.
const awaitMillis = "3600000"

// Copied is what the enqueue of a copy takes from the header of the stored job.
type Copied struct {
	Options   string // each behind a space
	KeyPolicy string // the option o without its policy for duplicates: a copy replaces no job
}

// CopyOf returns what a copy keeps of the first line of a stored body.
func CopyOf(header string) (c Copied) {
	options := ownRetention(optionsOf(header))
	dropped := optionsOfOneJob + optionsOfRequest
	if optionOf(options, 'f') != "" {
		dropped += optionsOfFlow
	}
	for _, o := range options {
		if own := optionOf(options, 'y'); o[0] == 'x' && own != "" {
			o = "x" + own
		}
		if !strings.Contains(dropped, o[:1]) {
			c.Options += " " + o
		}
	}
	if policy := optionOf(options, 'o'); policy != "" {
		c.KeyPolicy = policy[1:]
	}
	return c
}

const fixedFields = 5

func optionsOf(header string) []string {
	fields := strings.Fields(header)
	return fields[min(len(fields), fixedFields):]
}

// optionOf returns the value of the option with a letter, or "".
func optionOf(options []string, letter byte) string {
	if i := slices.IndexFunc(options, func(o string) bool { return o[0] == letter }); i >= 0 {
		return options[i][1:]
	}
	return ""
}

// ownRetention takes back what with_queue_retention and kept_after_repair in lua/header.lua have done to the options.
func ownRetention(options []string) (out []string) {
	own := optionOf(options, 'l')
	if own == "" || own == optionOf(options, 'r') {
		return options
	}
	for _, o := range options {
		switch {
		case o[0] == 'l', o[0] == 'r' && own == "0":
		case o[0] == 'r':
			out = append(out, "r"+own)
		case o == "e" && own == awaitMillis:
			out = append(out, "eh")
		default:
			out = append(out, o)
		}
	}
	return out
}

// WithOwnRetention is ownRetention for a body.
func WithOwnRetention(body string) string {
	header, payload, _ := strings.Cut(body, "\n")
	fields := strings.Fields(header)
	if len(fields) <= fixedFields {
		return body
	}
	return strings.Join(slices.Concat(fields[:fixedFields], ownRetention(fields[fixedFields:])), " ") + "\n" + payload
}
