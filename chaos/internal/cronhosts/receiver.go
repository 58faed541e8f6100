package cronhosts

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// receiver takes the place of an operator's chat. It records each notification that the nodes post.
type receiver struct {
	listener  net.Listener
	server    http.Server
	messages  *history.Writer
	isStopped atomic.Bool
}

func listen(ip, path string) (r *receiver, err error) {
	r = &receiver{}
	if r.messages, err = history.Append(path); err != nil {
		return nil, err
	}
	if r.listener, err = net.Listen("tcp", net.JoinHostPort(ip, "0")); err != nil {
		return nil, errors.Join(err, r.messages.Close())
	}
	r.server.Handler = r
	go func() { _ = r.server.Serve(r.listener) }() // it returns when close is called
	return r, nil
}

func (r *receiver) url() string { return "http://" + r.listener.Addr().String() }

// ServeHTTP answers with an error unless the message is recorded, so that the node sends it again.
func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var m evidence.Message
	err := json.NewDecoder(request.Body).Decode(&m)
	if err == nil && !r.isStopped.Load() {
		m.T = history.Now()
		err = r.messages.Write(m)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// stopRecording makes the receiver accept further messages without recording them.
func (r *receiver) stopRecording() { r.isStopped.Store(true) }

func (r *receiver) close() error { return errors.Join(r.server.Close(), r.messages.Close()) }
