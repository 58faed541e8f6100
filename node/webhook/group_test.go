package webhook

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestKindGivesAWebhookTheGroupOfItsHost(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a.", 60) + "example"
	for url, want := range map[string]string{
		"https://API.Shop.example./hook?a=b": "host:api.shop.example",
		"https://shop.example:443":           "host:shop.example",
		"http://shop.example:443":            "host:shop.example:443",
		"https://bücher.example":             "host:xn--bcher-kva.example",
		"http://[2001:DB8:0::1]:8080":        "host:[2001:db8::1]:8080",
		"https://" + long:                    "host:" + long[:95],
	} {
		if r, err := Kind.Request(Request{URL: url}, queue.JobOptions{Group: "host:"}); err != nil || r.Group != want {
			t.Errorf("%s: group %q, %v; want %q", url, r.Group, err, want)
		}
	}
	for _, group := range []string{"", "tenant-17", "host:other"} {
		if r := Kind.Must(Request{URL: "https://shop.example"}, queue.JobOptions{Group: group}); r.Group != group {
			t.Errorf("group %q became %q", group, r.Group)
		}
	}
}

func TestAReceiverHoldsItsGroup(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		status             int
		after, group, hold string
		want               time.Duration
	}{
		"429 holds for 5 s":             {429, "", "a", "", 5 * time.Second},
		"or as long as it asks":         {429, "2", "a", "", 2 * time.Second},
		"but for an hour at most":       {429, "86400", "a", "", time.Hour},
		"503 holds if it asks":          {503, "30", "a", "", 30 * time.Second},
		"and not otherwise":             {503, "", "a", "", 0},
		"500 never holds":               {500, "30", "a", "", 0},
		"a job without a group neither": {429, "30", "", "*", 0},
		"a host must be named":          {429, "30", "host:", "shop.example", 0},
		"by its name":                   {429, "30", "host:", "shop.example 127.0.0.1", 30 * time.Second},
		"or by a star":                  {429, "30", "host:", "*", 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
				if tt.after != "" {
					w.Header().Set("Retry-After", tt.after)
				}
				w.WriteHeader(tt.status)
			})
			s, h := queuetest.New(t), handler(t, Options{Hold: strings.Fields(tt.hold)})
			if _, err := Kind.Enqueue(t.Context(), s.Client(), Request{URL: r.URL}, queue.JobOptions{Group: tt.group}); err != nil {
				t.Fatal(err)
			}
			if o := queuetest.Work(t, s, Kind, h.Deliver); o.Hold != tt.want || o.State != queue.Delayed {
				t.Errorf("%v: holds for %v, want %v", o, o.Hold, tt.want)
			}
		})
	}
}

func TestHoldTakesOnlyHosts(t *testing.T) {
	t.Parallel()
	for host, valid := range map[string]bool{
		"*": true, "API.shop.example": true, "bücher.example": true, "2001:db8::1": true,
		"": false, "*.example": false, "shop.example:443": false, "https://shop.example": false, "shop.example/hook": false, "a b": false,
	} {
		o := Options{Hold: []string{host}}
		if err := o.check(); (err == nil) != valid {
			t.Errorf("%q: %v", host, err)
		}
	}
}
