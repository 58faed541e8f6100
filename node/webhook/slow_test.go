package webhook

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// stall connects h to a receiver in memory, which works in virtual time. The receiver
// reads the first bytes of a request, says something, and reads nothing more.
func stall(t *testing.T, h *Handler, say string) {
	h.transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		t.Cleanup(func() { far.Close() })
		go func() {
			_, _ = far.Read(make([]byte, 4096))
			if say != "" {
				_, _ = io.WriteString(far, say)
			}
		}()
		return near, nil
	}
}

// blackhole is an address at which nobody completes a handshake: the line in
// front of the listener is short and full. A dial that gets no answer once may
// only have met a busy machine; three in a row have met the line's end.
func blackhole(t *testing.T) string {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	name, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	at := (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: name.(*syscall.SockaddrInet4).Port}).String()
	for unanswered := 0; unanswered < 3; {
		conn, err := net.DialTimeout("tcp", at, 50*time.Millisecond)
		if err != nil {
			unanswered++
			continue
		}
		unanswered = 0
		if t.Cleanup(func() { conn.Close() }); time.Since(begun) > 20*time.Second {
			t.Fatal("the line never filled up")
		}
	}
	return at
}

// Case C163.
func TestSlowReceiverIsGivenUpInTime(t *testing.T) {
	testkit.Timed(t)
	const plain, secure, short = "http://slow.test", "https://slow.test", 150 * time.Millisecond
	givesUp := func(t *testing.T, h *Handler, r Request, want string, most time.Duration) {
		h.slowAfter = 0
		begun := time.Now()
		v := try(t, h, r)
		if took := time.Since(begun); took > most {
			t.Errorf("took %v", took)
		}
		if v.fate != again || !strings.Contains(v.err.Error(), want) {
			t.Errorf("fate %v, %v; want %q", v.fate, v.err, want)
		}
		if len(h.hosts.known) != 1 {
			t.Error("it did not count as a time-out")
		}
	}
	for name, tt := range map[string]struct {
		o         Options
		r         Request
		say, want string
	}{
		"accepts and says nothing":     {Options{}, Request{URL: plain, TimeoutMS: 150}, "", "timed out after 150ms while waiting for the answer"},
		"a header that does not end":   {Options{}, Request{URL: plain, TimeoutMS: 150}, "HTTP/1.1 200 OK\r\nX", "while reading the answer"},
		"header time-out of the node":  {Options{HeaderTimeout: short}, Request{URL: plain}, "", "timeout awaiting response headers"},
		"never shakes hands":           {Options{TLSTimeout: short}, Request{URL: secure}, "", "TLS handshake timeout"},
		"never shakes hands, all time": {Options{}, Request{URL: secure, TimeoutMS: 150}, "", "while negotiating TLS"},
		"does not read the body":       {Options{}, Request{URL: plain, BodyText: strings.Repeat("x", 1<<20), TimeoutMS: 150}, "", "while sending the request"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				h := handler(t, tt.o)
				stall(t, h, tt.say)
				givesUp(t, h, tt.r, tt.want, short)
			})
		})
	}
	belowDefault := time.Hour // real sockets need real time
	if testkit.TimesCount() {
		belowDefault = 9 * time.Second // of ConnectTimeout
	}
	t.Run("a black hole", func(t *testing.T) {
		t.Parallel()
		givesUp(t, handler(t, Options{ConnectTimeout: short}), Request{URL: "http://" + blackhole(t)}, "i/o timeout", belowDefault)
	})
	t.Run("a black hole, all time", func(t *testing.T) {
		t.Parallel()
		givesUp(t, handler(t, Options{}), Request{URL: "http://" + blackhole(t), TimeoutMS: 150}, "while connecting", belowDefault)
	})
}

// Case C163.
func TestSilentNameServerIsGivenUpInTime(t *testing.T) {
	t.Parallel()
	nobody, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer nobody.Close()
	// The standard library goes on asking for 5 s when nobody wants to know any
	// more; here that ends with the test.
	over, end := context.WithCancel(context.Background())
	defer end()
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(over, "udp", nobody.LocalAddr().String())
		if err == nil {
			context.AfterFunc(over, func() { conn.Close() })
		}
		return conn, err
	}}
	v := try(t, handler(t, Options{Resolver: resolver}), Request{URL: "http://slow.test/", TimeoutMS: 150})
	if v.fate != again || !strings.Contains(v.err.Error(), "while looking up the host") {
		t.Errorf("fate %v, %v", v.fate, v.err)
	}
}

// Case C163.
func TestBodyOfTheAnswerIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	for code, want := range map[int]verdict{200: {fate: delivered}, 500: {fate: again}} {
		r := receive(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Content-Length", "100")
			w.WriteHeader(code)
			_, _ = io.WriteString(w, "half of a rea")
			_ = http.NewResponseController(w).Flush()
			<-req.Context().Done()
		})
		h := handler(t, Options{})
		h.bodyTimeout = 50 * time.Millisecond
		v := try(t, h, Request{URL: r.URL})
		if v.fate != want.fate || v.err != nil && !strings.HasSuffix(v.err.Error(), ": half of a rea") {
			t.Errorf("%d: fate %v, %v", code, v.fate, v.err)
		}
	}
}

// The body of a 101 is the connection itself, which no context ends.
func TestReceiverThatSwitchesProtocolsIsLeft(t *testing.T) {
	t.Parallel()
	left := make(chan error, 1)
	r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			left <- err
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n")
		_ = conn.SetReadDeadline(time.Now().Add(20 * time.Second))
		_, err = conn.Read(make([]byte, 1))
		left <- err
	})
	v := try(t, handler(t, Options{}), Request{URL: r.URL})
	if v.fate != discarded || !strings.Contains(v.err.Error(), "answer 101") {
		t.Errorf("fate %v, %v", v.fate, v.err)
	}
	if err := <-left; err != io.EOF {
		t.Errorf("the connection was held: %v", err)
	}
}

// 100 deliveries to a receiver that swallows them and 100 to a fast one go
// through ten slots, the slow ones first. A job that was put off goes to the end
// of the line. Case C163.
func TestFastReceiverIsNotHeldUpByASlowOne(t *testing.T) {
	t.Parallel()
	slow := Request{URL: "http://" + listen(t, "127.0.0.1:0").Addr().String(), TimeoutMS: 300}
	fast := receive(t, ok)
	h := handler(t, Options{})
	h.slowAfter = 0
	line := make(chan Request, 1000)
	for range 100 {
		line <- slow
	}
	for range 100 {
		line <- Request{URL: fast.URL}
	}
	ctx, finish := context.WithCancel(t.Context())
	defer finish()
	var mu sync.Mutex
	sent, done, begun := 0, 0, time.Now()
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() {
			for ctx.Err() == nil {
				r := <-line
				v := h.attempt(ctx, &queue.Info{ID: "job"}, r)
				mu.Lock()
				switch {
				case v.fate != delivered:
					line <- r
					if v.fate == again {
						sent++
					}
				case done == 99:
					finish()
					fallthrough
				default:
					done++
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	rounds := int(time.Since(begun) / (300 * time.Millisecond))
	if done < 100 || sent > 10+max(2, rounds) { // the first ten, and what one slot did meanwhile
		t.Errorf("%d fast ones were delivered while %d slow ones were waited for", done, sent)
	}
}

type perConn struct{}

// tired answers the first request of each connection, and hangs up when a second one
// comes.
func tired(t *testing.T) *receiver {
	r := &receiver{}
	r.Server = httptest.NewUnstartedServer(r.record(func(_ http.ResponseWriter, req *http.Request) {
		if req.Context().Value(perConn{}).(*atomic.Int32).Add(1) > 1 {
			panic(http.ErrAbortHandler)
		}
	}))
	r.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, perConn{}, new(atomic.Int32))
	}
	r.Start()
	t.Cleanup(r.Close)
	return r
}

func TestRequestOnAConnectionThatWasClosedIsSentAgain(t *testing.T) {
	t.Parallel()
	r := tired(t)
	h := handler(t, Options{})
	for i := range 3 {
		in := Request{URL: r.URL, Body: []byte(`{"n":1}`)}
		if i == 2 {
			in.Headers = map[string]string{"idempotency-key": "mine"}
		}
		if v := try(t, h, in); v.fate != delivered {
			t.Fatalf("delivery %d: fate %v, %v", i+1, v.fate, v.err)
		}
	}
	got := r.requests()
	if len(got) != 5 { // the second and third delivery found an old connection first
		t.Fatalf("%d requests arrived, want 5", len(got))
	}
	for i, one := range got {
		key, sent := one.header["Idempotency-Key"]
		if string(one.body) != `{"n":1}` || sent != (i >= 3) || sent && key[0] != "mine" {
			t.Errorf("request %d: body %s, idempotency key %q", i+1, one.body, key)
		}
	}
}

func TestJobWithOneAttemptIsSentOnce(t *testing.T) {
	t.Parallel()
	r := tired(t)
	h := handler(t, Options{})
	for _, attempts := range []int{3, 1, 1} { // the first one leaves an idle connection
		if v := h.attempt(t.Context(), &queue.Info{ID: "job-1", Attempt: 1, MaxAttempts: attempts}, Request{URL: r.URL}); v.fate != delivered {
			t.Fatalf("fate %v, %v", v.fate, v.err)
		}
	}
	if got := len(r.requests()); got != 3 {
		t.Errorf("%d requests arrived, want 3", got)
	}
}

// It may have been handled, so only another attempt repeats it.
func TestRequestOnANewConnectionIsSentOnce(t *testing.T) {
	t.Parallel()
	r := receive(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	if v := try(t, handler(t, Options{}), Request{URL: r.URL}); v.fate != again {
		t.Errorf("fate %v, %v", v.fate, v.err)
	}
	r.only(t)
}
