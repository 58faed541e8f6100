package queue

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file is a frozen copy of the code that wrote a job's header before package jobdata did. Nodes of other
// releases read these bytes, so headerbytes_test.go compares today's code with it. Do not change it. A new option
// is simply missing here, and in the random requests of that test.

func oldTerms(r *Request) string {
	ms, b := jobdata.Millis, ""
	if r.exempt {
		b = "!"
	}
	b += fmt.Sprint(9-*r.Priority, " ", ms(r.Delay), " ")
	if !r.At.IsZero() {
		b += fmt.Sprint(jobdata.UnixMillis(r.At))
	}
	b += fmt.Sprintf(" 1 %s %d %d\n", r.Kind, r.MaxAttempts, *r.Priority)
	if r.chosen {
		b += " c"
	}
	if r.MaxAttempts == 3 && !r.hasDefaultAttempts {
		b += " A"
	}
	if r.Timeout != 30*time.Minute || !r.hasDefaultTimeout {
		b += fmt.Sprint(" t", ms(r.Timeout))
	}
	if r.Retention > 0 || r.Await {
		b += fmt.Sprint(" r", ms(cmp.Or(r.Retention, time.Hour)))
	}
	if r.Backoff != (Backoff{}) {
		full := jobdata.FillBackoff(r.Backoff)
		b += fmt.Sprintf(" b%s%d,%d", full.Growth, ms(full.Base), ms(full.Max))
	}
	if r.Await {
		b += " e"
		if r.Retention == 0 {
			b += "h"
		}
	}
	if r.Expires > 0 {
		b += fmt.Sprint(" x", ms(r.Expires))
	}
	if r.typeMark != "" {
		b += " T" + string(r.typeMark)
	}
	b += r.copied.Options
	if r.keyed != nil {
		b += " k" + r.keyed.Digest
	}
	if r.Group != "" {
		b += " g" + r.Group + map[Order]string{OrderStrict: " qs", OrderSkipDead: " qk"}[r.Order]
	}
	if r.span != nil {
		b += " p" + string(tracing.AppendTraceparent(nil, r.span.SpanContext()))
	}
	for key, value := range r.Meta.Map() { // the random requests have one pair at most
		b += " m" + jobdata.MetaMark(key, value)
	}
	if r.Unique != "" {
		b += " o" + map[Duplicate]string{"": "n", DuplicateRefuse: "n", DuplicateReplace: "r", DuplicateUpdate: "u"}[r.OnDuplicate]
		if r.UniqueWhile == Waiting {
			b += "w"
		}
		if r.UniqueFor > 0 {
			b += fmt.Sprint(ms(r.UniqueFor))
		}
		b += r.copied.KeyPolicy
	}
	return b
}

func oldScheduleHeader(s Schedule) (string, error) {
	given := s.Job.Retention
	if err := s.prepare(); err != nil {
		return "", err
	}
	header := strings.SplitN(oldTerms(&s.Job), " ", 4)[3]
	if ms := jobdata.Millis(given); ms == 86_400_000 {
		header += fmt.Sprint(" l", ms)
	}
	words := map[time.Duration]string{ExpectAuto: "auto", ExpectOff: "off"}
	if s.Expect != 0 {
		header += " E" + cmp.Or(words[s.Expect], fmt.Sprint(jobdata.Millis(s.Expect)))
	}
	return header, nil
}

var oldExpectOption = regexp.MustCompile(` E\S*`)

func oldTickHeader(header, name, overlap string) string {
	return oldExpectOption.ReplaceAllString(header, "") + " j" + overlap[:1] + name
}

func oldAsRelease19Writes(header string) string {
	fixed, options, _ := strings.Cut(header, "\n")
	header = fixed + "\n"
	for option := range strings.FieldsSeq(options) {
		if !slices.Contains([]string{"A", "t1800000", "bq1000,86400000"}, option) && option[0] != 'T' {
			header += " " + option
		}
	}
	return header
}

func oldFlowOptions(m jobdata.FlowMark) string {
	inputs := ""
	if m.Inputs {
		inputs = "i"
	}
	return fmt.Sprintf(" r2592000000 eh f%d/%s/%s/%s/%s", m.Round, m.Step, inputs, strings.Join(m.AddsTo, ","), m.Flow)
}

func oldStepOption(terms, letter string) string {
	_, options, _ := strings.Cut(terms, "\n")
	_, rest, _ := strings.Cut(options, " "+letter)
	value, _, _ := strings.Cut(rest, " ")
	return value
}

const (
	oldOptionsOfOneJob  = "acdfhijknpsvwyz" // they belong to its life, its flow or its enqueue
	oldOptionsOfRequest = "gmoqu"           // the request of the copy has them, since they may change
	oldOptionsOfFlow    = "elr"             // a flow awaits and keeps its jobs for itself
)

const oldAwaitMillis = "3600000"

func oldCopyOf(header string) (c jobdata.Copied) {
	options := oldOwnRetention(oldOptionsOf(header))
	dropped := oldOptionsOfOneJob + oldOptionsOfRequest
	if oldOptionOf(options, 'f') != "" {
		dropped += oldOptionsOfFlow
	}
	for _, o := range options {
		if own := oldOptionOf(options, 'y'); o[0] == 'x' && own != "" {
			o = "x" + own
		}
		if !strings.Contains(dropped, o[:1]) {
			c.Options += " " + o
		}
	}
	if policy := oldOptionOf(options, 'o'); policy != "" {
		c.KeyPolicy = policy[1:]
	}
	return c
}

const oldFixedFields = 5

func oldOptionsOf(header string) []string {
	fields := strings.Fields(header)
	return fields[min(len(fields), oldFixedFields):]
}

func oldOptionOf(options []string, letter byte) string {
	if i := slices.IndexFunc(options, func(o string) bool { return o[0] == letter }); i >= 0 {
		return options[i][1:]
	}
	return ""
}

func oldOwnRetention(options []string) (out []string) {
	own := oldOptionOf(options, 'l')
	if own == "" || own == oldOptionOf(options, 'r') {
		return options
	}
	for _, o := range options {
		switch {
		case o[0] == 'l', o[0] == 'r' && own == "0":
		case o[0] == 'r':
			out = append(out, "r"+own)
		case o == "e" && own == oldAwaitMillis:
			out = append(out, "eh")
		default:
			out = append(out, o)
		}
	}
	return out
}

func oldWithOwnRetention(body string) string {
	header, payload, _ := strings.Cut(body, "\n")
	fields := strings.Fields(header)
	if len(fields) <= oldFixedFields {
		return body
	}
	return strings.Join(slices.Concat(fields[:oldFixedFields], oldOwnRetention(fields[oldFixedFields:])), " ") + "\n" + payload
}
