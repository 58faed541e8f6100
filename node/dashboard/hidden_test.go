package dashboard_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// plantHiddenNames fills the queue secretq with things whose names begin with "secret", and lets them meet the queue
// mail in each way that Kelpie records. It returns the ids of the jobs that are or were in either queue.
func plantHiddenNames(c client) (ids []string) {
	ctx, hidden, mail := c.t.Context(), tagged("secretq", "secret-key", "secret-value"), queue.JobOptions{Queue: "mail"}
	ids = c.addDead(2, "secret.dead", "secret-payload", "secret error", hidden)
	ids = append(ids, c.addDead(4, "send", "{}", "refused", mail)...)
	hidden.Group = "secret-group"
	ids = append(ids, c.addJobs(3, "secret.waiting", "secret-payload", hidden)...)
	ids = append(ids, c.addJobs(1, "send", "{}", queue.JobOptions{Queue: "mail", ID: "chosen", Delay: time.Hour})...)
	c.putSchedule("secret-plan", "secretq")
	c.putSchedule("digest", "mail")
	c.startFlow("order-7", flowStep{"first", "mail", "echo", "", 1}, flowStep{"secret-step", "secretq", "secret.step", "", 1})
	check(c.t, c.jobs.Groups("secretq").Pause(ctx, "secret-group"))

	for _, id := range []string{ids[2], "chosen"} {
		c.post("/jobs/edit", "job", "mail/"+id).confirm("set_queue", "secretq", "set_kind", "secret.moved", "set_priority", "3").want(200, "Edited 1 job")
	}
	c.post("/jobs/move", "job", "secretq/"+ids[0]).confirm("set_queue", "third").want(200, "Moved 1 job")
	c.get("/queues/mail/jobs/"+ids[3]+"/edit").submit("copy", "to", "secretq", "kind", "secret.copy").want(200, "Enqueued")
	c.get("/queues/mail/jobs/"+ids[4]+"/edit").submit("save", "to", "secretq", "kind", "secret.saved").want(200, "Edited")
	c.post("/queues/secretq/limit").confirm("limit", "1")
	c.post("/schedules/secret-plan/pause").confirm()
	redistest.Eventually(c.t, "the nodes list the pull worker", func() bool {
		c.call("POST", "/v1/lease", `{"queues":["mail","secretq"],"kinds":["send","secret.pulled"],"worker":"web-1:7","wait":"100ms"}`)
		return c.get("/nodes").has("secret.pulled")
	})
	c.until("/", "secretq")
	c.until("/jobs", "secret.pulled")
	c.until("/audit", "new queue secretq", "limits of queue secretq")
	return ids
}

func TestAReaderSeesNoNameFromAnotherQueue(t *testing.T) {
	t.Parallel()
	all := newSite(t).start("n1", func(c *node.Config) { c.Queues = []node.Queue{{Name: "default"}, {Name: "secret-served"}} })
	ids, reader := plantHiddenNames(all), all.as("mail")
	todo := []string{"/", "/needs", "/audit?q=queue", "/jobs?wait=yes", "/jobs?payload=e", "/dead?error=e", "/find?q=e", "/find?q=ecre", "/flows", "/v1/audit?queue=mail"}
	for _, id := range ids {
		todo = append(todo, "/find?q="+id, "/queues/mail/jobs/"+id, "/queues/mail/jobs/"+id+"/edit")
	}
	var spec struct{ Paths map[string]map[string]any }
	check(t, json.Unmarshal([]byte(reader.get("/openapi.json").body), &spec))
	for path, methods := range spec.Paths {
		for _, id := range ids {
			address := strings.NewReplacer("{queue}", "mail", "{id}", id, "{name}", "digest", "{group}", "acme").Replace(path)
			if methods["get"] != nil && path != "/v1/events" {
				todo = append(todo, address)
			}
		}
	}

	// The crawl follows each link, and opens the question of each button.
	seen, mention := map[string]bool{"/logout": true, "/docs": true}, regexp.MustCompile(`.{0,80}secret.{0,40}`)
	for ; len(todo) > 0; todo = todo[1:] {
		address, _, _ := strings.Cut(todo[0], "#")
		if seen[address] || !strings.HasPrefix(address, "/") || strings.HasPrefix(address, "/static/") {
			continue
		}
		seen[address] = true
		p := reader.get(address)
		if p.has("There is no page") {
			p = reader.post(address, "all", "yes")
		}
		if found := mention.FindString(p.body); found != "" {
			t.Errorf("%s: %s", address, found)
			continue
		}
		todo = append(todo, p.matches(`(?:href|formaction)="([^"]*)"`)...)
	}
	if len(seen) < 100 {
		t.Errorf("the crawl has found only %d addresses", len(seen))
	}
	reader.get("/audit").want(200, "new priority 3, new queue (hidden)")

	events := reader.open(http.MethodGet, "/v1/events", nil)
	defer events.Body.Close()
	lines := bufio.NewScanner(events.Body)
	for n := 0; n < 2 && lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "data:") {
			n++
		}
		if found := mention.FindString(lines.Text()); found != "" {
			t.Errorf("an event has %s", found)
		}
	}
}
