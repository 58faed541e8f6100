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

// receiver takes the place of the chat in which an operator would get Kelpie's notifications. It is an HTTP server
// that writes each notification into the history of a chaos run, so that the judge can check that the operator was
// told about each failed or missed run of a crontab.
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

// ServeHTTP records a notification. If it cannot read or record it, it answers with an error, so that the node
// sends the notification again.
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
