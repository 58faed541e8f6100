package blame

import (
	"net/url"
	"strings"
)

// Taker is the name of a node, or "@" and the URL-encoded name of a pull worker.
type Taker string

// Worker returns the taker that a pull worker is.
func Worker(name string) Taker { return Taker("@" + url.QueryEscape(name)) }

// Worker returns the name of the pull worker, or "" for a node.
func (t Taker) Worker() string {
	encoded, isWorker := strings.CutPrefix(string(t), "@")
	if !isWorker {
		return ""
	}
	name, _ := url.QueryUnescape(encoded) // a damaged name is nobody's
	return name
}

// HostOf returns "HOST:*" for a pull worker with the name "HOST:PID", and any other name as it is.
func HostOf(worker string) string {
	host := strings.TrimRight(worker, "0123456789")
	if host == worker || !strings.HasSuffix(host, ":") {
		return worker
	}
	return host + "*"
}
