package webhook

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"github.com/kelpiehq/kelpie/internal/basics/weburl"
)

// The payload of a webhook job can come from any producer, so it is validated before anything is sent. The result
// is a plan: the method, URL, headers, body and timeout of one HTTP request. Request.Check makes the same checks,
// so that a producer learns of a mistake when it enqueues the job.
//
// The second half of the file signs requests as the specification Standard Webhooks says. With a shared secret, the
// receiver can then verify who sent a request and that nobody has changed it.

// Limits of the headers in a payload.
const (
	maxHeaders     = 100
	maxHeaderBytes = 32 << 10
)

var methods = []string{"DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT"}

// ownHeaders lists the headers that a payload must not set, with the reason for the error message. Those without a
// reason control the connection, and could smuggle or misroute a request. The receiver trusts the others, so only
// Kelpie may set them.
var ownHeaders = map[string]string{
	"Connection": "", "Content-Length": "", "Expect": "", "Http2-Settings": "", "Keep-Alive": "",
	"Proxy-Authenticate": "", "Proxy-Authorization": "", "Proxy-Connection": "", "Te": "", "Trailer": "",
	"Transfer-Encoding": "", "Upgrade": "",
	"Host":     "it is taken from the url",
	headerID:   "Kelpie sets it",
	headerTime: "Kelpie sets it",
	headerSig:  "Kelpie sets it",
}

// plan is a validated Request, ready to be sent.
type plan struct {
	method  string
	url     *url.URL
	host    string // host:port in lower case, the key for Options.PerHost
	header  http.Header
	body    []byte
	timeout time.Duration
}

func (r Request) plan() (p plan, err error) {
	p.method = cmp.Or(r.Method, http.MethodPost)
	if !slices.Contains(methods, p.method) {
		return p, fmt.Errorf("method %q: must be one of %s", weburl.Clip(r.Method, 100), strings.Join(methods, ", "))
	}
	if p.url, err = weburl.Parse(r.URL); err != nil {
		return p, fmt.Errorf("url: %w", err)
	}
	p.host = hostPort(p.url)
	if p.header, err = parseHeaders(r.Headers); err != nil {
		return p, fmt.Errorf("headers: %w", err)
	}
	var contentType string
	if p.body, contentType, err = r.content(); err != nil {
		return p, err
	}
	if _, chosen := p.header["Content-Type"]; !chosen && contentType != "" {
		p.header.Set("Content-Type", contentType)
	}
	ms := cmp.Or(r.TimeoutMS, defaultTimeoutMS)
	if err := checkTimeout(ms); err != nil {
		return p, fmt.Errorf("timeout_ms: %w", err)
	}
	p.timeout = time.Duration(ms) * time.Millisecond
	return p, nil
}

// content returns the request's body and its default Content-Type. Both are empty if the request has no body. It
// fails if more than one of the three body fields is set.
func (r Request) content() (body []byte, contentType string, err error) {
	set := 0
	if len(r.Body) > 0 {
		set++
		body, contentType = r.Body, "application/json"
		if !json.Valid(body) {
			return nil, "", errors.New("body: must be JSON; use body_text or body_base64 for other content")
		}
	}
	if r.BodyText != "" {
		set++
		body, contentType = []byte(r.BodyText), "text/plain; charset=utf-8"
		if !utf8.Valid(body) {
			return nil, "", fmt.Errorf("body_text: %w", errNotUTF8)
		}
	}
	if len(r.BodyBase64) > 0 {
		set++
		body, contentType = r.BodyBase64, "application/octet-stream"
	}
	if set > 1 {
		return nil, "", errors.New("body, body_text, body_base64: give one of them")
	}
	return body, contentType, nil
}

func hostPort(u *url.URL) string {
	port := cmp.Or(u.Port(), weburl.DefaultPorts[u.Scheme])
	return net.JoinHostPort(strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), port)
}

func parseHeaders(headers map[string]string) (http.Header, error) {
	if len(headers) > maxHeaders {
		return nil, fmt.Errorf("%d of them: must be at most %d", len(headers), maxHeaders)
	}
	parsed, size := http.Header{}, 0
	for _, name := range slices.Sorted(maps.Keys(headers)) { // sorted, so that the error is deterministic
		value, key := headers[name], http.CanonicalHeaderKey(name)
		why, own := ownHeaders[key]
		switch size += len(name) + len(value); {
		case !httpguts.ValidHeaderFieldName(name):
			return nil, fmt.Errorf("name %q: must consist of letters, digits and !#$%%&'*+-.^_`|~", weburl.Clip(name, 100))
		case own && why == "":
			return nil, fmt.Errorf("%s: it belongs to the connection, not to the request", key)
		case own:
			return nil, fmt.Errorf("%s: must not be given, %s", key, why)
		case parsed[key] != nil:
			return nil, fmt.Errorf("%s is given twice", key)
		case strings.ContainsFunc(value, isControl):
			return nil, fmt.Errorf("%s: must not contain line breaks or other control characters", key)
		case !utf8.ValidString(value):
			return nil, fmt.Errorf("%s: %w", key, errNotUTF8)
		case size > maxHeaderBytes:
			return nil, fmt.Errorf("must be at most %d bytes together", maxHeaderBytes)
		}
		parsed.Set(key, value)
	}
	return parsed, nil
}

func isControl(r rune) bool { return r < ' ' && r != '\t' || r == 0x7F }

// These headers are sent with each delivery. The signature is sent only if a secret applies to the receiver.
const (
	headerID   = "Webhook-Id"
	headerTime = "Webhook-Timestamp"
	headerSig  = "Webhook-Signature"
)

// signer maps the host of a receiver to its signing keys, in the order in which the signatures are sent. The keys
// under "" are used for all receivers that have no keys of their own.
type signer map[string][][]byte

// newSigner reads secrets of the form [HOST=]whsec_<base64 of 24 to 64 bytes>. Its
// errors give the position of a secret, never its text.
func newSigner(secrets []string) (signer, error) {
	s := signer{}
	var faults []error
	for i, secret := range secrets {
		host, key, err := parseSecret(secret)
		if err != nil {
			faults = append(faults, fmt.Errorf("webhook secret %d: %w", i+1, err))
			continue
		}
		s[host] = append(s[host], key)
	}
	return s, errors.Join(faults...)
}

func parseSecret(secret string) (host string, key []byte, err error) {
	if !strings.HasPrefix(secret, "whsec_") { // look for HOST= only then, because base64 can end in "=" too
		name, rest, found := strings.Cut(secret, "=")
		if host = weburl.PlainHost(name); found && (host == "" || strings.ContainsAny(name, "/@")) {
			return "", nil, errors.New(`the text before "=" must be the host of a receiver, such as shop.example`)
		}
		secret = rest
	}
	text, found := strings.CutPrefix(secret, "whsec_")
	key, err = base64.StdEncoding.DecodeString(text)
	if !found || err != nil || len(key) < 24 || len(key) > 64 {
		return "", nil, errors.New("must be whsec_ and the base64 of 24 to 64 bytes")
	}
	return host, key, nil
}

func (s signer) keys(host string) [][]byte {
	if own := s[weburl.PlainHost(host)]; own != nil {
		return own
	}
	return s[""]
}

// sign returns the value of the header Webhook-Signature for a host, or "" if no key applies to the host.
func (s signer) sign(host, id string, at time.Time, body []byte) string {
	keys := s.keys(host)
	signatures := make([]string, len(keys))
	for i, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + stamp(at) + "."))
		mac.Write(body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return strings.Join(signatures, " ")
}

// check refuses a job ID with a full stop if the request would be signed. The signed text is id.timestamp.body, so
// one signature would then also be valid for another ID and timestamp.
func (s signer) check(host, id string) error {
	if strings.Contains(id, ".") && len(s.keys(host)) > 0 {
		return errors.New("the job's id contains a full stop, which a signed webhook must not have")
	}
	return nil
}

func stamp(at time.Time) string { return strconv.FormatInt(at.Unix(), 10) }
