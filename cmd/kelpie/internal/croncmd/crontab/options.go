package crontab

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue"
)

// A crontab has no syntax for what Kelpie adds to cron, such as a timeout or the hosts on which an entry runs. So
// these options stand in a comment above the entry, such as "# kelpie: name=backup on=db1". Cron ignores the
// comment, so the file still works under cron.

// Options come from the comments "# kelpie:" above a crontab entry.
type Options struct {
	name string

	OnAny   bool     // on=any: each tick runs on only one of the hosts that have the entry
	On      []string // patterns of host names; nil means each host that has the file
	Expect  time.Duration
	Overlap queue.OverlapPolicy
	Expires time.Duration
	Timeout time.Duration
}

// RunsOn reports whether the option "on" allows the entry to run on host. A pattern may match the whole name of the
// host, or the part before the first dot.
func (o Options) RunsOn(host string) bool {
	host = strings.ToLower(host)
	short, _, _ := strings.Cut(host, ".")
	return o.On == nil || slices.ContainsFunc(o.On, func(pattern string) bool {
		isWhole, _ := path.Match(pattern, host) // readOn has checked it
		isShort, _ := path.Match(pattern, short)
		return isWhole || isShort
	})
}

// optionsComment also matches without the colon, if an option follows.
var optionsComment = regexp.MustCompile(`(?i)^#+[\s\x{a0}]*kelpie(?:[\s\x{a0}]*:(.*)|\s+(\w+=.*))$`)

func optionsIn(text string) (options string, ok bool) {
	m := optionsComment.FindStringSubmatch(text)
	if m == nil {
		return "", false
	}
	return m[1] + m[2], true
}

var optionReaders = map[string]func(o *Options, value string) error{
	"name": func(o *Options, value string) (err error) {
		o.name, err = cli.ParseName("line")(value)
		return err
	},
	"on": readOn,
	"expect": func(o *Options, value string) (err error) {
		o.Expect, err = input.Expect(value)
		return err
	},
	"overlap": func(o *Options, value string) error {
		o.Overlap = queue.OverlapPolicy(value)
		if !slices.Contains([]queue.OverlapPolicy{queue.OverlapAllow, queue.OverlapSkip, queue.OverlapReplace}, o.Overlap) {
			return errors.New("must be allow, skip or replace")
		}
		return nil
	},
	"expires": func(o *Options, value string) error { return readDuration(&o.Expires, value) },
	"timeout": func(o *Options, value string) error { return readDuration(&o.Timeout, value) },
}

func readDuration(d *time.Duration, value string) (err error) {
	if *d, err = input.Positive(value); err == nil && *d > jobdata.MaxDelay {
		return errors.New("must be at most 100 years")
	}
	return err
}

var hostPattern = regexp.MustCompile(`^[a-z0-9._*?\[\]^-]+$`)

func readOn(o *Options, value string) error {
	o.OnAny = strings.EqualFold(value, "any")
	if o.OnAny {
		return nil
	}
	o.On = strings.Split(strings.ToLower(value), ",")
	for _, pattern := range o.On {
		if _, err := path.Match(pattern, ""); err != nil || !hostPattern.MatchString(pattern) || pattern == "any" {
			return errors.New("must be any, a host, a pattern such as web*, or several with commas between them")
		}
	}
	return nil
}

var ownLock = regexp.MustCompile(`\b(flock|run-one)\b`)

// readOptions returns the options of an entry: the defaults, overridden by the comments above the entry.
//
// By default runs may overlap, as in cron. If the command takes a lock, the default is skip, because an
// overlapping run would only fail on that lock.
func readOptions(comments []string, command string) (Options, error) {
	o := Options{Expect: queue.ExpectAuto, Overlap: queue.OverlapAllow, Expires: time.Hour, Timeout: 365 * 24 * time.Hour}
	if ownLock.MatchString(command) {
		o.Overlap = queue.OverlapSkip
	}
	seen := map[string]bool{}
	for _, word := range strings.Fields(strings.Join(comments, " ")) {
		name, value, _ := strings.Cut(strings.TrimSuffix(word, ","), "=")
		name, value = strings.ToLower(name), strings.Trim(value, `"'`)
		switch {
		case optionReaders[name] == nil:
			return o, unknownOption(name)
		case value == "":
			return o, fmt.Errorf("option %s: needs a value, without spaces around the =", name)
		case seen[name]:
			return o, fmt.Errorf("option %s: is given twice", name)
		}
		seen[name] = true
		if err := optionReaders[name](&o, value); err != nil {
			return o, fmt.Errorf("option %s %.40q: %w", name, value, err)
		}
	}
	if o.OnAny && o.name == "" {
		return o, errors.New("on=any needs the option name, so that all hosts mean the same line")
	}
	return o, nil
}

func unknownOption(name string) error {
	known := slices.Sorted(maps.Keys(optionReaders))
	if near := cli.Similar(cli.Clip(name), known, 2); len(near) > 0 {
		return fmt.Errorf("%.40q is no option; did you mean %s?", name, strings.Join(near, " or "))
	}
	return fmt.Errorf("%.40q is no option; they are %s", name, cli.JoinWords(known, "and"))
}
