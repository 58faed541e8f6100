package soak

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// The soak does most of its work through the HTTP API, as an application would. It runs while Redis fails over,
// when a node may answer with 503 or 504 for a while. This small client repeats such requests, so that the rest of
// the soak can treat an error as a real failure.

// API is the HTTP API of one node.
type API struct{ URL, Token string }

// refusal is an answer with a status of 400 or more.
type refusal struct {
	status int
	text   string
}

func (r refusal) Error() string { return r.text }

func hasStatus(err error, status int) bool {
	r, ok := errors.AsType[refusal](err)
	return ok && r.status == status
}

// read sends a request such as "GET /metrics", and returns the answer.
func (a API) read(ctx context.Context, request, body string) ([]byte, error) {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(ctx, method, a.URL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+a.Token)
	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if res.StatusCode >= 400 {
		return text, refusal{res.StatusCode, fmt.Sprintf("%s: %s: %s", request, res.Status, text)}
	}
	return text, err
}

// client uses no proxy and keeps no idle connection, because such connections would count among the node's open
// files, which the soak measures.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// isAway reports whether err is the answer of a node whose Redis is slow or in a failover.
func isAway(err error) bool {
	return hasStatus(err, http.StatusServiceUnavailable) || hasStatus(err, http.StatusGatewayTimeout)
}

// call sends a request and decodes the answer into v, unless v is nil. It repeats the request each second while
// Redis is away. If a repeated change gets 409 or 404, call assumes that an earlier try has made the change, and
// succeeds.
func (a API) call(ctx context.Context, request, body string, v any) error {
	text, err := a.read(ctx, request, body)
	for isAway(err) && history.Sleep(ctx, time.Second) == nil {
		text, err = a.read(ctx, request, body)
		if !strings.HasPrefix(request, "GET") && (hasStatus(err, http.StatusConflict) || hasStatus(err, http.StatusNotFound)) {
			err = nil
		}
	}
	if err != nil || v == nil {
		return err
	}
	return json.Unmarshal(text, v)
}
