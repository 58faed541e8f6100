package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// The token file says who may call the API of a node. Each line describes one token:
//
//	NAME ROLES QUEUES sha256:HASH [requests=N] [expires=DATE]
//
// The file contains only the hash of each token, so reading the file gives no access. This code creates tokens with
// their lines, parses the file, and says what the owner of a token may do.

// Role is a set of calls that a token allows. No role includes another role, except that Operate includes Retry.
type Role string

// The roles.
const (
	Enqueue Role = "enqueue" // enqueue jobs; read state, reason and result of a job by its id
	Cancel  Role = "cancel"  // cancel a job by its id
	Work    Role = "work"    // lease and settle jobs
	Read    Role = "read"    // read everything but payloads and sessions
	Payload Role = "payload" // read payloads
	Retry   Role = "retry"   // retry dead jobs; run a schedule now, or again for a listed tick
	Operate Role = "operate" // change queues, jobs, nodes and schedules
)

// Roles lists all roles.
var Roles = []Role{Enqueue, Cancel, Work, Read, Payload, Retry, Operate}

func (r Role) String() string { return string(r) }

// Caller is the owner of a token, or a user of an application that has mounted the API. Requests share a Caller, so
// they must not change it.
type Caller struct {
	Name   string
	Roles  []Role
	Queues []string // names, in which * stands for any text
	IsUser bool     // the caller has no token; see ForApplication
	User   string   // the person who uses the token, see UserHeader; or ""

	Requests int       // the limit of requests a second at each node; 0: DefaultRequests
	Expires  time.Time // the token fails from then on; zero: never
}

// Limits of Caller.Requests.
const (
	DefaultRequests = 1000
	maxRequests     = 1_000_000
)

// Label names the caller in a message.
func (c *Caller) Label() string {
	if c.IsUser {
		return "user " + c.Name
	}
	return "token " + c.Name
}

// HasExpired reports whether the caller's token has expired at the time now.
func (c *Caller) HasExpired(now time.Time) bool { return !c.Expires.IsZero() && !now.Before(c.Expires) }

// Has reports whether the caller has a role.
func (c *Caller) Has(r Role) bool { return slices.Contains(c.Roles, r) }

// MayRetry reports whether the caller has the rights of the role Retry, which Operate includes.
func (c *Caller) MayRetry() bool { return c.Has(Retry) || c.Has(Operate) }

// AllQueues reports whether the caller may use every queue.
func (c *Caller) AllQueues() bool { return slices.Contains(c.Queues, "*") }

// MayUse reports whether the caller may use a queue.
func (c *Caller) MayUse(queue string) bool {
	return c.AllQueues() || slices.ContainsFunc(c.Queues, func(pattern string) bool {
		matches, _ := path.Match(pattern, queue) // ParseQueue allows no wrong pattern
		return matches
	})
}

// tokenPrefix lets secret scanners recognize a token.
const tokenPrefix = "klp_"

// NewToken returns a new token for c, and its line for the token file.
func NewToken(c Caller) (secret, line string) {
	var random [32]byte
	rand.Read(random[:]) // never fails (crypto/rand)
	secret = fmt.Sprintf("%s%043s", tokenPrefix, new(big.Int).SetBytes(random[:]).Text(62))
	roles := make([]string, len(c.Roles))
	for i, r := range c.Roles {
		roles[i] = string(r)
	}
	line = fmt.Sprintf("%s %s %s sha256:%s", c.Name, strings.Join(roles, ","), strings.Join(c.Queues, ","), HashOf(secret))
	if c.Requests > 0 {
		line += " " + requestsField + strconv.Itoa(c.Requests)
	}
	if !c.Expires.IsZero() {
		line += " " + expiresField + FormatExpiry(c.Expires)
	}
	return secret, line
}

// HashOf returns Token.Hash for a token.
func HashOf(secret string) string {
	hash := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(hash[:])
}

var (
	validName  = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)
	validQueue = regexp.MustCompile(`^[A-Za-z0-9._*-]+$`)
	anyToken   = regexp.MustCompile(tokenPrefix + `[A-Za-z0-9]{20}`)
)

// ParseName checks the name of a token.
func ParseName(s string) (string, error) {
	switch {
	case len(s) > 100 || !validName.MatchString(s):
		return "", errors.New("must be 1 to 100 of A-Z a-z 0-9 . _ -")
	case s == OpenName:
		return "", errors.New("is reserved for requests without a token")
	}
	return s, nil
}

// ParseRole reads the name of a role.
func ParseRole(s string) (Role, error) {
	if !slices.Contains(Roles, Role(s)) {
		return "", errors.New("must be enqueue, cancel, work, read, payload, retry or operate")
	}
	return Role(s), nil
}

// ParseQueue checks an entry of Caller.Queues.
func ParseQueue(s string) (string, error) {
	if len(s) > 100 || !validQueue.MatchString(s) {
		return "", errors.New("must be 1 to 100 of A-Z a-z 0-9 . _ - and *, which stands for any text")
	}
	return s, nil
}

// The beginnings of the optional fields, which follow the hash in any order.
const (
	requestsField = "requests="
	expiresField  = "expires="
)

// ParseRequests reads Caller.Requests.
func ParseRequests(s string) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || n > maxRequests {
		return 0, fmt.Errorf("must be a number from 1 to %d", maxRequests)
	}
	return n, nil
}

// FormatExpiry formats Caller.Expires for the token file. The time is in UTC, and midnight is written as a date
// alone.
func FormatExpiry(t time.Time) string {
	return strings.TrimSuffix(t.UTC().Format(time.RFC3339), "T00:00:00Z")
}

// ParseExpiry reads Caller.Expires.
func ParseExpiry(s string) (time.Time, error) {
	t, err := time.Parse(time.DateOnly, s)
	if err != nil {
		t, err = time.Parse(time.RFC3339, s)
	}
	if err != nil || t.IsZero() { // zero would mean never
		return time.Time{}, errors.New("must be a date like 2027-03-01, or a time like 2027-03-01T12:30:00Z")
	}
	return t.UTC(), nil
}

// Token is a line of the token file.
type Token struct {
	*Caller
	Hash string // 64 lower-case hexadecimal digits
}

// maxFaults is the most invalid lines that an error names, in case the file is not a token file at all.
const maxFaults = 5

// ParseTokens reads the bytes of a token file. It returns the tokens of all valid lines, also
// expired ones, and an error that names the other lines. Tokens may share a name, so that a new
// one can replace an old one without a gap.
func ParseTokens(text []byte) (tokens []Token, err error) {
	text = plaintext.Decode(text)
	var faults []string
	seen := map[string]int{}
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n") {
		line, _, _ = strings.Cut(line, "#")
		if strings.TrimSpace(line) == "" {
			continue
		}
		t, err := parseLine(line)
		if first := seen[t.Hash]; err == nil && first > 0 {
			err = fmt.Errorf("has the same hash as line %d", first)
		}
		if err != nil {
			faults = append(faults, fmt.Sprintf("line %d: %v", i+1, err))
			continue
		}
		tokens, seen[t.Hash] = append(tokens, t), i+1
	}
	if more := len(faults) - maxFaults; more > 0 {
		faults = append(faults[:maxFaults], fmt.Sprintf("and %d more", more))
	}
	if len(faults) > 0 {
		err = errors.New(strings.Join(faults, "; "))
	}
	return tokens, err
}

// parseLine reads NAME ROLES QUEUES sha256:HASH [requests=N] [expires=DATE]. Its errors never contain a token.
func parseLine(line string) (Token, error) {
	fields := strings.Fields(line)
	switch {
	case anyToken.MatchString(line):
		return Token{}, errors.New(`has a token instead of its hash: use the line that "kelpie token new" prints`)
	case len(fields) < 4 || slices.ContainsFunc(fields[4:], isUnknownField):
		return Token{}, errors.New("must be NAME ROLES QUEUES sha256:HASH, without spaces after commas; expires=DATE and requests=N may follow")
	}
	digits, ok := strings.CutPrefix(fields[3], "sha256:")
	hash, err := hex.DecodeString(digits)
	if !ok || err != nil || len(hash) != sha256.Size {
		return Token{}, errors.New("the hash must be sha256: and 64 hexadecimal digits")
	}
	c := &Caller{}
	if c.Name, err = ParseName(fields[0]); err != nil {
		return Token{}, fmt.Errorf("name %.40q %w", fields[0], err)
	}
	for _, field := range fields[4:] {
		if err := c.setField(field); err != nil {
			return Token{}, err
		}
	}
	if c.Roles, err = parseList("role", fields[1], ParseRole); err == nil {
		c.Queues, err = parseList("queue", fields[2], ParseQueue)
	}
	return Token{c, hex.EncodeToString(hash)}, err
}

func isUnknownField(field string) bool {
	return !strings.HasPrefix(field, requestsField) && !strings.HasPrefix(field, expiresField)
}

// setField reads an optional field.
func (c *Caller) setField(field string) (err error) {
	name, value, _ := strings.Cut(field, "=")
	switch {
	case name+"=" == requestsField && c.Requests == 0:
		c.Requests, err = ParseRequests(value)
	case name+"=" == expiresField && c.Expires.IsZero():
		c.Expires, err = ParseExpiry(value)
	default:
		err = errors.New("must be given only once")
	}
	if err != nil {
		return fmt.Errorf("%.40q: %s %w", field, name, err)
	}
	return nil
}

func parseList[T any](what, list string, parse func(string) (T, error)) (all []T, err error) {
	for item := range strings.SplitSeq(list, ",") {
		v, err := parse(item)
		if err != nil {
			return nil, fmt.Errorf("%s %.40q %w", what, item, err)
		}
		all = append(all, v)
	}
	return all, nil
}
