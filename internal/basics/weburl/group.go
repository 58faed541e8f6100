package weburl

import (
	"encoding/json"
	"net"
	"strconv"
)

// A webhook is a job that sends an HTTP request. Webhooks can be grouped by their receiver, so that limits and
// pauses apply to each receiver separately, and a slow receiver does not hold up the others. The producer sets the
// placeholder "host:" as the group, and Kelpie completes it from the URL. For example,
// https://API.example.com:443/hook gets the group "host:api.example.com".

const (
	// Kind is the kind of a webhook's job.
	Kind = "webhook"

	// GroupPrefix begins the name of a receiver's group. On its own, it is the placeholder for that group.
	GroupPrefix = "host:"
)

// Group returns the group of the receiver at a URL, or GroupPrefix if the URL is invalid.
func Group(raw string) string {
	u, err := Parse(raw)
	if err != nil {
		return GroupPrefix
	}
	host := PlainHost(u.Hostname())
	if port, _ := strconv.Atoi(u.Port()); port != 0 && strconv.Itoa(port) != DefaultPorts[u.Scheme] {
		host = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return Clip(GroupPrefix+escapeQuery(host), 100)
}

// Regroup returns the group for a webhook that an operator edits, because a new URL may have another receiver.
// newPayload is nil if the payload stays the same. A group that was not derived from the old URL is returned
// unchanged.
func Regroup(group string, oldPayload, newPayload []byte) string {
	switch {
	case group != GroupPrefix && group != groupOf(oldPayload):
		return group
	case newPayload == nil:
		return groupOf(oldPayload)
	}
	return groupOf(newPayload)
}

func groupOf(payload []byte) string {
	var request struct{ URL string }
	_ = json.Unmarshal(payload, &request) // after an error the URL is empty, and so invalid
	return Group(request.URL)
}
