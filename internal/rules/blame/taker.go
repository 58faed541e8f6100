package blame

import (
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Circuit breakers compare everything that takes jobs, which means both nodes and pull workers (programs that get
// their jobs from a node over HTTP). A node and a worker could have the same name, so a Taker marks the names of
// workers. The name of a worker often ends in its PID, and so changes with each restart. HostOf removes that part,
// so that a report can name the machine on which workers keep crashing.

// Taker is the name of a node, or "@" and the URL-encoded name of a pull worker.
type Taker string

// Worker returns the Taker for the pull worker with this name.
func Worker(name string) Taker { return Taker(jobdata.EncodeWorker(name)) }

// Worker returns the name of the pull worker, or "" for a node.
func (t Taker) Worker() string { return jobdata.DecodeWorker(string(t)) }

// HostOf returns "HOST:*" for a pull worker with the name "HOST:PID" or "HOST:PID:NUMBER", and any
// other name as it is.
func HostOf(worker string) string {
	host, hasNumber := cutNumber(worker)
	if !hasNumber {
		return worker
	}
	host, _ = cutNumber(host)
	return host + ":*"
}

// cutNumber removes a colon and digits from the end of a name.
func cutNumber(name string) (rest string, found bool) {
	rest = strings.TrimRight(name, "0123456789")
	if rest == name || !strings.HasSuffix(rest, ":") {
		return name, false
	}
	return strings.TrimSuffix(rest, ":"), true
}
