package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// API is the client of a made-up provider. Replace it with that of yours, and turn off its own retries.
type API struct{ URL string }

// Embedding is the API's result for one text.
type Embedding struct {
	Vector  []float32 `json:"vector"`
	Refusal string    `json:"refusal"` // why the text has no vector
}

// RateLimitError is the answer 429.
type RateLimitError struct{ RetryAfter time.Duration }

func (e *RateLimitError) Error() string { return fmt.Sprint("rate limited for ", e.RetryAfter) }

// Embed returns a result for each of at most 64 texts.
func (a API) Embed(ctx context.Context, tenant string, texts []string) ([]Embedding, error) {
	var body bytes.Buffer
	if err := a.post(ctx, "/embed", tenant, texts, &body); err != nil {
		return nil, err
	}
	var results []Embedding
	if err := json.Unmarshal(body.Bytes(), &results); err != nil {
		return nil, err
	}
	if len(results) != len(texts) {
		return nil, fmt.Errorf("got %d results for %d texts", len(results), len(texts))
	}
	return results, nil
}

// Answer writes the answer to stream as it arrives, and returns all of it.
func (a API) Answer(ctx context.Context, tenant, question string, stream io.Writer) (string, error) {
	var all strings.Builder
	err := a.post(ctx, "/answer", tenant, []string{question}, io.MultiWriter(&all, stream))
	return all.String(), err
}

func (a API) post(ctx context.Context, path, tenant string, texts []string, w io.Writer) error {
	body, err := json.Marshal(texts)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, a.URL+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Tenant", tenant)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		_, err = io.Copy(w, response.Body)
		return err
	case http.StatusTooManyRequests:
		seconds, err := strconv.Atoi(response.Header.Get("Retry-After"))
		if err != nil || seconds < 1 {
			seconds = 5
		}
		return &RateLimitError{RetryAfter: time.Duration(seconds) * time.Second}
	}
	return fmt.Errorf("POST %s: %s", path, response.Status)
}

// fakeAPI plays the provider, so that the example runs without an account.
func fakeAPI(w http.ResponseWriter, r *http.Request) {
	var texts []string
	if err := json.NewDecoder(r.Body).Decode(&texts); err != nil || len(texts) > 64 {
		http.Error(w, "send a list of at most 64 texts", http.StatusBadRequest)
		return
	}
	if r.URL.Path == "/answer" {
		for _, word := range []string{"It", " is", " 42.\n"} {
			time.Sleep(300 * time.Millisecond)
			fmt.Fprint(w, word)
			_ = http.NewResponseController(w).Flush()
		}
		return
	}
	results := make([]Embedding, len(texts))
	for i, text := range texts {
		if text == "" {
			results[i].Refusal = "the text is empty"
			continue
		}
		results[i].Vector = []float32{float32(len(text))}
	}
	_ = json.NewEncoder(w).Encode(results)
}
