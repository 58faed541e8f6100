package nestjs

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func (s *shop) startWorker(name string) *process.Child {
	return s.start(name, "exec node dist/src/worker.js")
}

// startWeb returns the web server and the URL of its orders.
func (s *shop) startWeb(name string) (*process.Child, string) {
	web := s.start(name, "exec node dist/src/main.js")
	return web, s.awaitLog(web, `listening on (\S+)\n`) + "/orders"
}

func form(products ...string) string {
	return fmt.Sprintf(`{"email":"ada@example.org","products":["%s"]}`, strings.Join(products, `","`))
}

func (s *shop) order(url, form string, want int) (id string) {
	s.t.Helper()
	var answer struct{ ID string }
	if status := call(url, form, &answer); status != want {
		s.t.Fatalf("%s: status %d, want %d", form, status, want)
	}
	return answer.ID
}

// block locks a table, calls f, and returns when a write of the shop waits for the table.
func (s *shop) block(table string, f func()) (release func()) {
	s.t.Helper()
	tx := testkit.Must(s.db.Begin())
	testkit.Must(tx.Exec("LOCK " + table + " IN EXCLUSIVE MODE"))
	f()
	s.await("a write waits for "+table, func() bool {
		return s.count("pg_locks WHERE NOT granted AND relation = '"+table+"'::regclass") > 0
	})
	return func() { _ = tx.Rollback() } // fails after a restart
}

// flows returns the state of each flow.
func (s *shop) flows() map[string]string {
	var page struct{ Flows []struct{ ID, State string } }
	if status := call(s.api+"/v1/flows", "", &page); status != http.StatusOK {
		s.t.Fatalf("the list of flows: status %d", status)
	}
	states := map[string]string{}
	for _, f := range page.Flows {
		states[f.ID] = f.State
	}
	return states
}

func TestEachCommittedOrderGetsOneFlow(t *testing.T) {
	s := openShop(t)
	web, url := s.startWeb("web-1")
	worker := s.startWorker("worker-1")
	want := map[string]string{}
	place := func() {
		for range 5 {
			want["order-"+s.order(url, form("lead", "bowl"), http.StatusCreated)] = "completed"
			s.order(url, form("bowl", "kennel"), http.StatusConflict)
		}
	}

	// The worker dies in a handler, whose write then takes effect.
	release := s.block("payments", place)
	worker.Kill()
	release()
	worker = s.startWorker("worker-2")

	// The web server dies between the insert of the job and the commit.
	status := make(chan int, 1)
	placeAside := func() { go func() { status <- call(url, form("lead"), nil) }() }
	release = s.block("products", placeAside)
	web.Kill()
	release()
	if got := <-status; got != 0 {
		t.Fatalf("a killed server answered with %d", got)
	}
	web, url = s.startWeb("web-2")

	// PostgreSQL crashes under a handler and a transaction. Both programs go on.
	defer s.block("parcels", place)()
	defer s.block("products", placeAside)()
	s.postgres.Stop()
	if got := <-status; got != http.StatusInternalServerError {
		t.Errorf("an order without a database: status %d, want 500", got)
	}
	s.postgres.Start()
	place()

	s.await("all flows have completed", func() bool {
		if worker.HasEnded() {
			t.Fatalf("the worker has ended: %v", worker.Err())
		}
		return s.count("kelpie_outbox") == 0 && maps.Equal(s.flows(), want)
	})
	for from, each := range map[string]int{"orders": 1, "orders WHERE state = 'confirmed'": 1, "payments": 1, "parcels": 2, "mails": 1} {
		if got := s.count(from); got != each*len(want) {
			t.Errorf("%d rows in %s, want %d", got, from, each*len(want))
		}
	}
	web.Term()
	s.await("the web server ends", web.HasEnded)
}

func TestAStopLetsAHandlerFinishWithItsProviders(t *testing.T) {
	s := openShop(t)
	_, url := s.startWeb("web")
	worker := s.startWorker("worker")
	var id string
	release := s.block("mails", func() { id = s.order(url, form("lead"), http.StatusCreated) })
	worker.Term()
	s.awaitLog(worker, `\[Kelpie\] (worker stops)`)
	release()
	s.awaitExit(worker, 0)

	var order struct{ State string }
	if call(url+"/"+id, "", &order); order.State != "confirmed" { // that takes a second query
		t.Errorf("the order is %q, want confirmed", order.State)
	}
}

func TestBadAndDeclinedOrders(t *testing.T) {
	s := openShop(t)
	_, url := s.startWeb("web")
	s.startWorker("worker")
	for _, bad := range []string{`{`, `[]`, `{"email":"ada","products":["lead"]}`, form(""), form(`\u0000`)} {
		s.order(url, bad, http.StatusBadRequest)
	}
	s.order(url, form("unicorn"), http.StatusConflict)

	id := s.order(url, form(strings.Fields(strings.Repeat("lead ", 40))...), http.StatusCreated)
	s.await("the flow has failed", func() bool { return maps.Equal(s.flows(), map[string]string{"order-" + id: "failed"}) })
	if s.count("orders WHERE state = 'failed'") != 1 || s.count("mails") != 1 || s.count("parcels") != 0 {
		t.Error("want a failed order with one mail and no parcel")
	}
}
