package connect

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
)

// GetHealth gets a health page from the node on this machine, without a proxy. If the node
// speaks the other protocol, it asks again: the node may have its certificate from a flag, or
// have started before its settings changed.
func GetHealth(ctx context.Context, address, page string, useTLS bool) (*http.Response, error) {
	answer, err := getPage(ctx, address, page, useTLS)
	switch {
	case errors.As(err, new(tls.RecordHeaderError)):
		return getPage(ctx, address, page, false)
	case err == nil && !useTLS && answer.StatusCode == http.StatusBadRequest:
		if second, err := getPage(ctx, address, page, true); err == nil {
			_ = answer.Body.Close()
			return second, nil
		}
	}
	return answer, err
}

// getPage does not verify the certificate. It seldom names the local address, and the request
// has no secret.
func getPage(ctx context.Context, address, page string, useTLS bool) (*http.Response, error) {
	scheme := "http://"
	if useTLS {
		scheme = "https://"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+address+page, nil)
	if err != nil {
		return nil, err
	}
	return (&http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}).RoundTrip(request)
}
