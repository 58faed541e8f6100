package connect

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
)

// Some commands ask the node on this machine for its health over HTTP. They can only guess from the settings
// whether that node uses TLS: it may have got its certificate from a flag, or have started before its settings
// changed. A wrong guess must not make a healthy node look dead, so GetHealth then tries the other protocol.

// GetHealth requests a health page from the node at address, without a proxy. useTLS is the protocol to try first.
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

// getPage makes one request. It does not verify the certificate, because that seldom names the local address, and
// the request contains no secret.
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
