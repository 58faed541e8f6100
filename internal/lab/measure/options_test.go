package measure

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestOptionsSayEveryFaultAtOnce(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*Options)
		want   []string // in the error; none: there is none
	}{
		"an address is all that is needed":    {func(*Options) {}, nil},
		"without an address it is refused":    {func(o *Options) { o.Redis = "" }, []string{"redis URL"}},
		"a measure must be in the catalogue":  {func(o *Options) { o.Measures = []string{"drain", "speed"} }, []string{`measure "speed": there is none`}},
		"a payload must hold a number":        {func(o *Options) { o.Payload = 7 }, []string{"payload 7: must be 8 to 1048576"}},
		"several faults come together":        {func(o *Options) { o.Jobs, o.Runs, o.Queues = -1, -2, 10_001 }, []string{"jobs -1", "runs -2", "queues 10001"}},
		"each node needs a worker":            {func(o *Options) { o.Nodes, o.Workers = 3, 2 }, []string{"nodes 3: must be at most the 2 workers"}},
		"a prefix cannot have braces":         {func(o *Options) { o.Prefix = "a{b}" }, []string{"prefix"}},
		"times have bounds":                   {func(o *Options) { o.RTT, o.Watch = time.Minute, time.Millisecond }, []string{"rtt 1m0s", "watch 1ms"}},
		"a longer way needs one server":       {func(o *Options) { o.RTT, o.Redis = time.Millisecond, "redis+sentinel://a:1,b:2/m" }, []string{"not with Sentinels"}},
		"without a longer way Sentinels will": {func(o *Options) { o.Redis = "redis+sentinel://a:1,b:2/m" }, nil},
		"no jobs of the far future is fine":   {func(o *Options) { o.Far = -1 }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Redis: "redis://127.0.0.1:1"}
			tt.change(&o)
			err := o.withDefaults().check()
			if (err != nil) != (tt.want != nil) || err != nil && !errors.Is(err, ErrOptions) {
				t.Fatalf("check = %v, want %q", err, tt.want)
			}
			for _, want := range tt.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("check = %v, want %q in it", err, want)
				}
			}
		})
	}
}

func TestDefaultsAreFilledIn(t *testing.T) {
	t.Parallel()
	o := Options{}.withDefaults()
	if o.Runs != 3 || o.Jobs != 100_000 || o.Payload != 200 || o.Workers != 100 || o.Processes != 0 || o.Far != 500_000 || o.Retention != 0 {
		t.Errorf("defaults are %+v", o)
	}
	if len(o.Measures) != len(Catalogue()) || !strings.HasPrefix(o.Prefix, "kelpie-bench-") || o.Prefix == (Options{}).withDefaults().Prefix {
		t.Errorf("measures %q, prefix %q", o.Measures, o.Prefix)
	}
	if far := (Options{Far: -1}).withDefaults().Far; far != 0 {
		t.Errorf("a negative far is %d, want none", far)
	}
}
