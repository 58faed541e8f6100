package soak

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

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
		return nil, refusal{res.StatusCode, fmt.Sprintf("%s: %s: %s", request, res.Status, text)}
	}
	return text, err
}

// client uses no proxy and keeps no connection, so that the node's open files are its own.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

var repeatable = regexp.MustCompile(`^(GET|PUT|PATCH|POST /v1/lease)`)

// call decodes the answer into v, unless v is nil. While Redis is slow, it repeats what is safe to repeat.
func (a API) call(ctx context.Context, request, body string, v any) error {
	text, err := a.read(ctx, request, body)
	safe := repeatable.MatchString(request)
	for (hasStatus(err, http.StatusServiceUnavailable) || safe && hasStatus(err, http.StatusGatewayTimeout)) && history.Sleep(ctx, time.Second) == nil {
		text, err = a.read(ctx, request, body)
	}
	if err != nil || v == nil {
		return err
	}
	return json.Unmarshal(text, v)
}
