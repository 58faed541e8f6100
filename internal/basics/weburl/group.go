package weburl

import (
	"encoding/json"
	"net"
	"strconv"
)

const (
	// Kind is that of a webhook's job.
	Kind = "webhook"

	// GroupPrefix stands for the group of the receiver, and begins the name of that group.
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

// Regroup returns the group of a webhook that gets a new payload, or keeps its old one if that is nil.
// A group that was not derived from the old URL stays.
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
	_ = json.Unmarshal(payload, &request) // it then has no URL
	return Group(request.URL)
}
