package store

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A queue has seven settings, such as its rate and its capacity. Users can give each of them in Go, in a flag, in
// the configuration file, through the HTTP API and in the dashboard. So that all these ways accept the same values,
// the table Settings describes each setting once, and its methods parse, check, store and print the values.

// Limits contains values for the settings of a queue. Each limit applies to all nodes together. A nil field gives
// no value for that setting. A pointer to zero means no limit, except where a field says otherwise.
type Limits struct {
	Active      *int          // how many jobs of the queue may run at once
	Rate        *jobdata.Rate // how fast the queue's attempts may start
	GroupActive *int          // the default for how many jobs of each group may run at once
	GroupRate   *jobdata.Rate // the default rate limit of each group
	Capacity    *int          // how many waiting, delayed and active jobs the queue may contain in total
	DeadLimit   *int          // how many dead jobs the queue keeps; 0 means all

	// Retention is how long the queue keeps a completed or cancelled job that sets no retention of its own. A new
	// value applies only to jobs that are enqueued afterwards. 0 means that the queue has no default retention.
	Retention *time.Duration
}

// Setting describes one setting of a queue. A value has two forms: the text that users write, such as "12h", and
// the stored form in the queue's hash meta, such as "43200000". In the stored form, "0" means that the field is
// missing.
type Setting struct {
	Name  string // the name in meta, in JSON and in the configuration file
	Flag  string // the flag of "kelpie queues limit"; "" for the setting that is its positional argument
	Label string // the name in messages and in the audit log
	Help  string

	// HasFixedColumn says that "kelpie queues" always shows the setting. Any other setting gets a column
	// only when some queue has it.
	HasFixedColumn bool

	// fields returns pointers to the setting's field in a Limits (wanted) and in a QueueInfo (effective). For a
	// number they are a **int and an *int64. For a Rate or a time.Duration they are a **T and a *T.
	fields func(*Limits, *QueueInfo) (wanted, effective any)
}

// Settings are all settings of a queue. Checks, scripts, flags, the configuration file, the
// request of the API and the dashboard are made from this table.
//
// A new setting is a row, with its fields in Limits and QueueInfo. To show it in the JSON of a
// queue, add it to view.Limits. Then describe it in docs/reference/limits.md.
var Settings = []Setting{{
	Name: "limit", Label: "limit", Help: "how many jobs of the queue may run at a time", HasFixedColumn: true,
	fields: func(l *Limits, q *QueueInfo) (any, any) { return &l.Active, &q.Limit },
}, {
	Name: "rate", Flag: "rate", Label: "rate", Help: "how fast jobs of the queue may start", HasFixedColumn: true,
	fields: func(l *Limits, q *QueueInfo) (any, any) { return &l.Rate, &q.Rate },
}, {
	Name: "group_active", Flag: "group-active", Label: "group active", Help: "how many jobs of each group may run at a time", HasFixedColumn: true,
	fields: func(l *Limits, q *QueueInfo) (any, any) { return &l.GroupActive, &q.GroupActive },
}, {
	Name: "group_rate", Flag: "group-rate", Label: "group rate", Help: "how fast jobs of each group may start", HasFixedColumn: true,
	fields: func(l *Limits, q *QueueInfo) (any, any) { return &l.GroupRate, &q.GroupRate },
}, {
	Name: "capacity", Flag: "capacity", Label: "capacity", Help: "how many waiting, delayed and active jobs the queue may hold",
	fields: func(l *Limits, q *QueueInfo) (any, any) { return &l.Capacity, &q.Capacity },
}, {
	Name: "dead_limit", Flag: "dead", Label: "dead limit", Help: "how many dead jobs the queue keeps",
	fields: func(l *Limits, q *QueueInfo) (any, any) { return &l.DeadLimit, &q.DeadLimit },
}, {
	Name: "retention", Flag: "retention", Label: "retention", Help: "how long the queue keeps completed and cancelled jobs that have no retention of their own",
	fields: func(l *Limits, q *QueueInfo) (any, any) { return &l.Retention, &q.Retention },
}}

// SettingNames returns the name of each setting.
func SettingNames() (names []string) {
	for _, s := range Settings {
		names = append(names, s.Name)
	}
	return names
}

// SettingNamed returns a setting, or an error that lists all names.
func SettingNamed(name string) (Setting, error) {
	if i := slices.Index(SettingNames(), name); i >= 0 {
		return Settings[i], nil
	}
	return Setting{}, fmt.Errorf("setting %q: must be one of %s%w", jobdata.Shorten(name, 40), strings.Join(SettingNames(), ", "), jobdata.BadInput)
}

// The types of values, as the help names them.
const (
	TypeNumber   = "N" // from 0 to MaxActive
	TypeRate     = "RATE"
	TypeDuration = "DURATION"
)

// Type returns the type of the value.
func (s Setting) Type() string {
	switch _, effective := s.fields(&Limits{}, &QueueInfo{}); effective.(type) {
	case *jobdata.Rate:
		return TypeRate
	case *time.Duration:
		return TypeDuration
	}
	return TypeNumber
}

// Hint says how to write a value.
func (s Setting) Hint() string {
	switch {
	case s.Type() == TypeDuration:
		return "such as 12h or 7d; 0 is none"
	case s.Type() == TypeRate:
		return "such as 50/s or 100/m,burst=20; 0 is no limit"
	}
	return "0 is no limit"
}

// Parse reads a text that a user wrote, and sets this setting in l.
func (s Setting) Parse(l *Limits, text string) (err error) {
	switch wanted, _ := s.fields(l, &QueueInfo{}); field := wanted.(type) {
	case **jobdata.Rate:
		*field = new(jobdata.Rate)
		**field, err = jobdata.ParseRate(s.Label, text)
	case **time.Duration:
		d, bad := jobdata.ParseDuration(text)
		*field = &d
		if bad != nil {
			err = fmt.Errorf("%s %q: %v%w", s.Label, jobdata.Shorten(text, 40), bad, jobdata.BadInput)
		}
	case **int:
		n, bad := strconv.Atoi(text)
		*field = &n
		if bad != nil || n < 0 || n > jobdata.MaxActive {
			err = fmt.Errorf("%s %q: must be a number from 0 to %d%w", s.Label, jobdata.Shorten(text, 40), jobdata.MaxActive, jobdata.BadInput)
		}
	}
	return err
}

// Encode checks the value that l contains for this setting, and returns its stored form. It returns "" if l
// contains no value for the setting.
func (s Setting) Encode(l Limits) (string, error) {
	switch wanted, _ := s.fields(&l, &QueueInfo{}); field := wanted.(type) {
	case **jobdata.Rate:
		if *field != nil {
			return jobdata.EncodeRate(**field), jobdata.CheckRate(s.Label, **field)
		}
	case **time.Duration:
		if d := *field; d != nil && (*d < 0 || *d > jobdata.MaxDelay) {
			return "", fmt.Errorf("%s %v: must be 0 to 100 years%w", s.Label, *d, jobdata.BadInput)
		} else if d != nil {
			return strconv.FormatInt(jobdata.Millis(*d), 10), nil
		}
	case **int:
		switch n := *field; {
		case n == nil:
		case *n < 0 || *n > jobdata.MaxActive:
			return "", fmt.Errorf("%s %d: must be 0 to %d%w", s.Label, *n, jobdata.MaxActive, jobdata.BadInput)
		default:
			return strconv.Itoa(*n), nil
		}
	}
	return "", nil
}

// Format converts a value from its stored form in meta to the text that users write.
func (s Setting) Format(stored string) string {
	switch {
	case s.Type() == TypeRate:
		return jobdata.DecodeRate(stored).String()
	case s.Type() == TypeDuration:
		return jobdata.FormatDuration(time.Duration(jobdata.ParseInt(stored)) * time.Millisecond)
	case jobdata.ParseInt(stored) == 0:
		return "0"
	}
	return stored
}

// Text returns the value that l has for this setting as users write it, or "" if it has no valid one.
func (s Setting) Text(l Limits) string {
	if stored, err := s.Encode(l); stored != "" && err == nil {
		return s.Format(stored)
	}
	return ""
}

// Of returns the value of this setting that is in effect in a queue, as users write it.
func (s Setting) Of(q QueueInfo) string {
	_, effective := s.fields(&Limits{}, &q)
	switch field := effective.(type) {
	case *int64:
		return s.Format(strconv.FormatInt(*field, 10))
	case *time.Duration:
		return jobdata.FormatDuration(*field)
	}
	return effective.(*jobdata.Rate).String()
}

// readSettings sets the effective and the declared values of q from the fields of its meta.
func (q *QueueInfo) readSettings(meta map[string]string) {
	for _, s := range Settings {
		switch _, effective := s.fields(&Limits{}, q); field := effective.(type) {
		case *jobdata.Rate:
			*field = jobdata.DecodeRate(meta[s.Name])
		case *time.Duration:
			*field = time.Duration(jobdata.ParseInt(meta[s.Name])) * time.Millisecond
		case *int64:
			*field = jobdata.ParseInt(meta[s.Name])
		}
		if record := meta[s.DeclaredField()]; record != "" {
			q.declared += s.Name + " " + record + "\n"
		}
	}
}

// DeclaredField returns the name of the field of meta that has the value which an app has declared for this
// setting, as "<value> <app>". An override is an effective value that differs from the declared one. The
// field is "0" if the declaration was removed and an override remains.
func (s Setting) DeclaredField() string { return "declared_" + s.Name }

// withSettings replaces ALL_SETTINGS in a script by the fields of meta that settings use.
func withSettings(source string) string {
	var fields []string
	for _, s := range Settings {
		fields = append(fields, "'"+s.Name+"'", "'"+s.DeclaredField()+"'")
	}
	return strings.ReplaceAll(source, "ALL_SETTINGS", strings.Join(fields, ", "))
}

// The verbs of configure.lua. They set the effective value of a setting, reset it to the declared value, or
// replace the declaration.
const (
	SettingSet     = "S"
	SettingReset   = "R"
	settingDeclare = "D"
)

// ConfigureArgs returns the arguments of configure.lua that change the settings of a queue. The five empty
// arguments are the group and its four values, which a queue does not use. changes contains four items for each
// change: verb, setting, value and old declaration.
func ConfigureArgs(changes []any) []any { return append([]any{"", "", "", "", ""}, changes...) }
