package api_test

import (
	"strings"
	"testing"
)

func TestABadLineStopsItsStrictGroup(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const many = "POST /v1/jobs?queue=ledger"
	job := func(group, more string) string {
		return `{"kind":"a","group":"` + group + `","order":"strict"` + more + "}\n"
	}
	between := strings.Repeat(`{"kind":"a"}`+"\n", 1000) // the last jobs come in another chunk
	c.do(many, job("a", `,"priority":"5"`)+job("a", "")+job("b", "")).
		want(200, "an earlier job of group a was not stored", `"stops_group":true`, `"stored":1,"failed":2`)
	c.do(many, job("a", `,"id":"x"`)+job("a", `,"id":"x"`)+between+job("a", "")).want(200, `"stored":1002,"failed":1`)
	c.do(many, job("a", `,"payload":"`+strings.Repeat("x", 1<<20)+`"`)+between+job("a", "")+job("b", "")).want(200, `"stored":1001,"failed":2`)
	for _, unreadable := range []string{`{"kind":"a","gro` + "\n", `{"kind":"a","gruop":"a"}` + "\n", `{"kind":"a","group":7}` + "\n"} {
		c.do(many, job("a", "")+unreadable+job("a", "")+job("b", "")+`{"kind":"a","group":"a"}`).
			want(200, "may be of this group", `"stored":2,"failed":3`)
	}
}

func TestAnEmptyGroupAloneEndsNoJobsOfGroups(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const cancel = "POST /v1/queues/ledger/waiting/cancel"
	c.do("POST /v1/queues/ledger/jobs", `{"kind":"a"}`).want(201)
	c.do(cancel, `{"group":"","expect":1}`).want(200, `"done":1`) // the queue has no groups
	c.do("POST /v1/queues/ledger/jobs", `{"kind":"a","group":"a"}`).want(201)
	c.do(cancel, `{"group":""}`).want(200, `"jobs":1`, "selects the jobs of all groups")
	c.do(cancel, `{"group":"","expect":1}`).want(422, "body.group", "leave the field out")
	c.do(cancel, `{"group":"","kind":"","expect":1}`).want(200, `"done":1`)
}
