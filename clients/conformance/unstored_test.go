package conformance

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// sized is a once with a result of this size. The handler's use of it is "ignore", "length" or "".
func sized(name string, size int, use string) object {
	return object{"op": "once", "name": name, "size": size, "use": use}
}

// allowRefusedSaves lets the proxy pass values that are too large.
func (s *site) allowRefusedSaves() {
	s.proxy.handle(func(x *exchange) { x.spoiled = x.route == routeSaved; x.pass() })
}

func (s *site) wantDeadByUse(id, name string, attempts int) {
	s.Helper()
	text, _, _ := strings.Cut(s.wantDead(id, attempts).Error, "\n")
	if !strings.Contains(text, "uses the result of once "+name) || !strings.Contains(text, "save a value under that name") {
		s.Errorf("the error is %q, want the cause and the remedy", text)
	}
}

func TestRow41AHandlerMayIgnoreAResultThatWasNotStored(t *testing.T) {
	each(t, func(s *site) {
		s.allowRefusedSaves()
		w, id := s.worker(nil), s.enqueue("script", script(sized("charge", 65<<10, "ignore"), object{"op": "fail"}))
		s.wantResult(id, []any{nil, nil})
		w.wantEvents(id, "start once call end start call call end")
		log := s.job(id).Log
		if len(log) != 2 || slices.ContainsFunc(log, func(line string) bool { return !strings.Contains(line, "charge") }) {
			s.Errorf("the log is %q, want a warning of each attempt", log)
		}
		var names []string
		for _, c := range s.proxy.all(routeSaved) {
			var body struct{ Name string }
			s.check(json.Unmarshal([]byte(c.body), &body))
			names = append(names, body.Name)
		}
		if got := strings.Join(names, " "); !strings.Contains(got, "kelpie.unstored charge") {
			s.Errorf("the saves are %q, want the list before the null", got)
		}
	})
}

func TestRow41AUseOfAResultThatWasNotStoredMakesTheJobDead(t *testing.T) {
	each(t, func(s *site) {
		s.allowRefusedSaves()
		s.worker(nil)
		var chapters []object
		for i := range 4 {
			chapters = append(chapters, sized(fmt.Sprint("chapter-", i), 20_000, "length"))
		}
		book := s.enqueue("script", script(append(chapters, waitFor("approved", time.Hour))...))
		s.awaitWait(book, "approved")
		s.signal(book, "approved", true)
		s.wantDeadByUse(book, "chapter-3", 1)

		fail := object{"op": "fail"}
		s.wantDeadByUse(s.enqueue("script", catching(sized("caught", 65<<10, "length"), waitFor("never", time.Millisecond))), "caught", 1)
		s.wantDeadByUse(s.enqueue("script", script(sized("returned", 65<<10, ""), fail)), "returned", 2)
		s.wantDeadByUse(s.enqueue("script", script(sized("loaded", 65<<10, "ignore"), load("loaded"))), "loaded", 1)
	})
}

func TestRow41AnAttemptWithAResultThatWasNotStoredStays(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.allowRefusedSaves()
		w := s.worker(nil)
		id := s.enqueue("script", script(sized("text", 65<<10, "length"), work(4100), onceWith("b", work(4100)), save("page", 1)), stepTimeout)
		s.awaitState(id, queue.Completed)
		w.wantEvents(id, "start once call call once call call end")
	})
}
