package soak

import (
	"fmt"
	"net/http"
	"strings"
)

// Each round has a pull worker with a new name, so that whatever Kelpie keeps for each worker adds up if it is
// never forgotten. A job's payload names the feature that the worker uses for it: to fail once, die, hold its
// group, let its lease expire, or write output, save and wait for a signal.

type leased struct {
	Lease, Payload string
	Attempt        int
}

// work is the pull worker of a round. It runs until stop is closed.
func (r *round) work(stop <-chan struct{}) error {
	vanished := map[string]bool{}
	for r.err == nil {
		select {
		case <-stop:
			return nil
		default:
		}
		var jobs []struct {
			leased
			Queue string
		}
		r.call("POST /v1/lease", `{"queues":["queue-#","`+pullQueue+`"],"kinds":["`+strings.Join(kinds, `","`)+`"],"worker":"worker-#","max":5,"wait":"1s","lease":"3s","durable":true}`, &jobs)
		for _, j := range jobs {
			if j.Payload == "vanish" && !vanished[j.Queue] { // drop the job once, so that its lease expires
				vanished[j.Queue] = true
				continue
			}
			r.run(j.leased)
			// On a busy machine the lease may have expired, which is no failure.
			if hasStatus(r.err, http.StatusConflict) {
				r.err = nil
			}
		}
	}
	return r.err
}

func (r *round) run(j leased) {
	lease := fmt.Sprintf(`"lease":%q`, j.Lease)
	outcome := `"outcome":"completed","result":#`
	switch j.Payload {
	case "fail":
		if j.Attempt == 1 {
			outcome = `"outcome":"failed","error":"error #"`
		}
	case "die":
		outcome = `"outcome":"dead","error":"error #"`
	case "hold":
		outcome += `,"hold_group":"1s"`
	case "wait":
		var has struct{ Signals []string }
		r.do("POST /v1/lease/output", `[{`+lease+`,"offset":0,"text":"`+strings.Repeat("output # ", 100)+`"}]`)
		r.do("POST /v1/lease/heartbeat", `[{`+lease+`,"progress":{"percent":50},"log":["line #"]}]`)
		r.do("POST /v1/lease/saved", `{`+lease+`,"number":1,"name":"value-#","value":#}`)
		if r.call("POST /v1/lease/saved", `{`+lease+`}`, &has); len(has.Signals) == 0 {
			outcome = `"outcome":"snoozed","after":"1h","signal":"go-#"`
		}
	}
	r.do("POST /v1/lease/settle", "[{"+lease+","+outcome+"}]")
}
