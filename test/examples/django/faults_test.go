package django

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/kelpiehq/kelpie/internal/ops/view"
)

// customers place orders at the web server of a shop.
type customers struct {
	*shop
	web    string
	orders int64 // the committed ones
}

// buy places n orders, and after each one an order that is rolled back.
func (c *customers) buy(n int) {
	c.Helper()
	for range n {
		c.orders++
		c.post(fmt.Sprint("tea-", c.orders), "tea", http.StatusAccepted)
		c.post(fmt.Sprint("piano-", c.orders), "piano", http.StatusConflict)
	}
}

func (c *customers) post(reference, product string, want int) {
	c.Helper()
	response := must(http.PostForm(c.web+"/orders", url.Values{
		"reference": {reference}, "email": {"ada@example.org"}, "product": {product}, "quantity": {"2"},
	}))
	defer response.Body.Close()
	if response.StatusCode != want {
		c.Fatalf("order %s: %s, want %d", reference, response.Status, want)
	}
}

// settle checks that each committed order has had its three jobs, and that there was no other job.
func (c *customers) settle() view.Totals {
	c.Helper()
	c.awaitCount(c.orders, "orders_order JOIN orders_payment ON order_id = orders_order.id WHERE confirmed")
	c.awaitCount(0, "kelpie_outbox")
	if n := c.count("orders_order"); n != c.orders {
		c.Fatalf("there are %d orders, want %d", n, c.orders)
	}
	return c.awaitCompleted("orders", 3*c.orders)
}

// holdConfirmations makes the async task wait in its UPDATE while a session holds advisory lock 1.
const holdConfirmations = `
CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NEW; END';
CREATE TRIGGER hold BEFORE UPDATE ON orders_order FOR EACH ROW EXECUTE FUNCTION hold()`

func TestEachCommittedOrderIsFulfilledThroughFaults(t *testing.T) {
	s := startShop(t)
	must(s.db.Exec(holdConfirmations))
	web := s.start("web", s.find("README.md", "`(gunicorn [^`]*)`")+" --bind 127.0.0.1:0 --timeout 120")
	c := &customers{shop: s, web: s.awaitLog(web, `Listening at: (\S+)`)}
	worker := s.startWorker("killed")
	c.buy(10)
	c.settle()

	t.Log("kill -9 between the charge at the bank and its row")
	release := s.block("LOCK orders_payment", func() { c.buy(10) })
	worker.Kill()
	c.buy(5)
	release()
	worker = s.startWorker("worker")
	killed := c.settle()
	if killed.Stalled == 0 {
		t.Errorf("the kill hit no job: %+v", killed)
	}

	t.Log("PostgreSQL crashes during a query of the async task, and is away while its retry starts")
	release = s.block("SELECT pg_advisory_xact_lock(1)", func() { c.buy(10) })
	s.postgres.Stop()
	release()
	s.awaitLog(worker, `(Connection refused)`)
	s.postgres.Start()
	c.buy(5)
	crashed := c.settle()
	if crashed.Failed == killed.Failed {
		t.Errorf("the crash hit no job: %+v", crashed)
	}

	t.Log("a restart under an idle worker costs no attempt")
	s.postgres.Stop()
	s.postgres.Start()
	c.buy(10)
	if last := c.settle(); last.Failed != crashed.Failed {
		t.Errorf("%d attempts have failed after the restart", last.Failed-crashed.Failed)
	}
	if n := s.count(fmt.Sprint("orders_product WHERE name = 'tea' AND stock = ", 1000-2*c.orders)); n != 1 {
		t.Errorf("the stock of tea does not fit %d orders", c.orders)
	}
}

func TestTheReportGoesOnFromItsLastPage(t *testing.T) {
	s := startShop(t)
	must(s.db.Exec(`
		INSERT INTO orders_order (reference, email, product_id, quantity, cents, confirmed, created_at)
		SELECT n, '', 'tea', 1, n, true, now() FROM generate_series(1, 1000) n;
		INSERT INTO reports_report (id, job_id, complete, created_at) VALUES (1, 'night', false, now())`))
	const holdLine = "INSERT INTO reports_line (report_id, reference, cents, confirmed) VALUES (1, '%d', 0, true)"

	t.Log("a deploy in page 3 hands the job on after that page")
	worker := s.startWorker("stopped")
	release := s.block(fmt.Sprintf(holdLine, 250), func() {
		s.run(`python manage.py shell -c 'from reports.tasks import build; build.options(id="night").enqueue()'`)
	})
	releaseLater := s.block(fmt.Sprintf(holdLine, 750), func() {})
	worker.Term()
	s.awaitLog(worker, "(stopping)")
	release()
	if err := worker.Err(); err != nil {
		t.Fatalf("the worker has ended with %v", err)
	}
	stopped := s.count("reports_line")
	if stopped < 300 || stopped > 700 {
		t.Fatalf("the stop has left %d lines, want 300 to 700", stopped)
	}

	t.Log("kill -9 in page 8")
	must(s.db.Exec("DELETE FROM reports_line WHERE cents = 1")) // only a start from zero would write it again
	worker = s.startWorker("killed")
	s.awaitCount(699, "reports_line")
	s.awaitCount(1, "pg_locks WHERE NOT granted")
	worker.Kill()
	releaseLater()
	s.startWorker("worker")
	s.awaitCompleted("reports", 1)
	if lines, complete := s.count("reports_line"), s.count("reports_report WHERE complete"); lines != 999 || complete != 1 {
		t.Errorf("%d lines and %d complete reports, want 999 and 1", lines, complete)
	}
}
