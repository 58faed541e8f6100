package cluster

import (
	"context"
	"log"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rs/zerolog"
)

// memberlist writes plain text lines to a log.Logger. That causes two problems, which this file solves. Any host
// that sends bad packets can make memberlist flood the log, so repeated lines and the total rate are limited. And
// memberlist reports many problems only in these lines, such as a wrong key or blocked UDP. So the lines are
// parsed, and replaced by warnings that name the remedy (warnings.go).

const (
	repeatAfter = 30 * time.Second // an equal line within this time is only counted
	lineWindow  = 10 * time.Second
	lineLimit   = 40  // lines per window
	lineLength  = 400 // bytes; longer ones are cut
	maxLines    = 512 // different lines that are remembered
)

// logBridge writes memberlist's log lines to zerolog. It limits repeated lines,
// and the rate of all lines.
type logBridge struct {
	log   zerolog.Logger
	now   func() time.Time
	parse func(text string) (reported bool) // reads each line; a line that it has reported is logged at debug level

	mu      sync.Mutex
	seen    map[string]*line
	began   time.Time // start of the window
	written int       // lines written in the window
	dropped int       // lines dropped since the last written one
}

type line struct {
	at       time.Time // when it was last written
	repeated int       // how often it was repeated since then
}

func newLogBridge(l zerolog.Logger) *logBridge {
	return &logBridge{log: l, now: time.Now, seen: map[string]*line{}, parse: func(string) bool { return false }}
}

// logger returns the logger of one memberlist. When ctx ends, that memberlist shuts down, but its goroutines go on for
// some seconds and fail at the closed sockets. Its lines then mean nothing, so they are written at debug level, also
// if the node has meanwhile started another memberlist at a new address.
func (b *logBridge) logger(ctx context.Context) *log.Logger { return log.New(listLog{b, ctx}, "", 0) }

type listLog struct {
	bridge *logBridge
	ctx    context.Context
}

// Write takes one line from log.Logger. It never fails.
func (l listLog) Write(p []byte) (int, error) {
	level, text := parseLine(string(p))
	if l.ctx.Err() != nil || l.bridge.parse(text) {
		level = zerolog.DebugLevel
	}
	l.bridge.write(level, text)
	return len(p), nil
}

// logLine logs a message of this package with the same limits. It is for messages that other nodes can cause.
func (b *logBridge) logLine(level, text string) { b.write(parseLine("[" + level + "] " + text)) }

func (b *logBridge) write(level zerolog.Level, text string) {
	if level < b.log.GetLevel() || level < zerolog.GlobalLevel() {
		return // not counted
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if repeated, ok := b.admit(level, text); ok {
		e := b.log.WithLevel(level)
		if repeated > 0 {
			e.Int("repeated", repeated)
		}
		if b.dropped > 0 {
			e.Int("dropped", b.dropped)
			b.dropped = 0
		}
		e.Msg(text)
	}
}

// admit decides whether a line is written, and returns how often it was
// suppressed before.
func (b *logBridge) admit(level zerolog.Level, text string) (repeated int, ok bool) {
	now := b.now()
	key := level.String() + " " + sourcePort.ReplaceAllString(text, "$1")
	l := b.seen[key]
	if l != nil && now.Sub(l.at) < repeatAfter {
		l.repeated++
		return 0, false
	}
	if now.Sub(b.began) >= lineWindow {
		b.began, b.written = now, 0
	}
	if b.written >= lineLimit {
		b.dropped++
		return 0, false
	}
	b.written++
	if l == nil {
		if len(b.seen) >= maxLines {
			clear(b.seen)
		}
		l = &line{}
		b.seen[key] = l
	}
	repeated, l.repeated, l.at = l.repeated, 0, now
	return repeated, true
}

// sourcePort matches the port of a remote connection, which is different each
// time.
var sourcePort = regexp.MustCompile(`((?:from=|->)\S*):\d+`)

var lineLevels = map[string]zerolog.Level{
	"[TRACE": zerolog.DebugLevel, "[DEBUG": zerolog.DebugLevel,
	"[INFO": zerolog.InfoLevel,
	"[WARN": zerolog.WarnLevel, "[WARNING": zerolog.WarnLevel,
	"[ERR": zerolog.ErrorLevel, "[ERROR": zerolog.ErrorLevel,
}

// parseLine splits "[LEVEL] memberlist: text". A line without a level is info,
// or an error if it begins with "Err:".
func parseLine(s string) (zerolog.Level, string) {
	s = strings.TrimSpace(s)
	level := zerolog.InfoLevel
	tag, text, tagged := strings.Cut(s, "]")
	if l, known := lineLevels[tag]; tagged && known {
		level, s = l, text
	} else if strings.HasPrefix(s, "Err:") {
		level = zerolog.ErrorLevel
	}
	s = strings.TrimPrefix(strings.TrimSpace(s), "memberlist: ")
	if len(s) > lineLength {
		s = strings.ToValidUTF8(s[:lineLength], "") + "..."
	}
	return level, s
}

// memberlist reports many problems only in its log. These expressions recognise such lines.
var (
	lineLabel   = regexp.MustCompile(`^discarding (?:stream|packet) with unacceptable label "(.*)": from=(\S+):\d+$`)
	lineKey     = regexp.MustCompile(`^(?:failed to receive|Decrypt packet failed): .*(?:decrypt|encrypt|[Uu]nsupported encryption).* from=(\S+):\d+$`)
	lineCipher  = regexp.MustCompile(`^(?:Failed to decode indirect ping request: |msg type \(\d+\) not supported).*from=(\S+):\d+$`)
	lineMissed  = regexp.MustCompile(`^Failed UDP ping: (\S+) \(timeout reached\)$`)
	lineUnsent  = regexp.MustCompile(`^Failed to send (?:UDP ping|UDP compound ping and suspect message|gossip|ack|nack).* write udp \S+->(\S+): `)
	lineTCPOnly = regexp.MustCompile(`^Was able to connect to (\S+) over TCP but UDP probes failed`)
	lineSuspect = regexp.MustCompile(`^Suspect (\S+) has failed`)
	lineRefuted = regexp.MustCompile(`^Refuting a (?:suspect|dead) message \(from: (\S*)\)$`)
	lineUnasked = regexp.MustCompile(`^(?:Err: Could not set the deadline|Failed fallback TCP ping|Failed to send indirect UDP ping|Push/Pull with \S+ failed|Got ping for unexpected node)`)
)

// parseLogLine turns a log line of memberlist into a warning or a count. It returns true if the line itself is then
// no longer needed. It must not call memberlist, which may hold its locks.
func (c *Cluster) parseLogLine(text string) bool {
	if m := lineLabel.FindStringSubmatch(text); m != nil {
		if m[1] == "" && strings.HasPrefix(text, "discarding stream") {
			return true // a busy node may close a connection before it has sent its label
		}
		who := "something at " + m[2]
		if m[1] != "" {
			who = `cluster "` + m[1] + `" at ` + m[2]
		}
		c.warnings.report(ForeignCluster, who)
		return true
	}
	if m := lineKey.FindStringSubmatch(text); m != nil {
		c.warnings.report(WrongKey, m[1])
		return true
	}
	if m := lineCipher.FindStringSubmatch(text); m != nil && !c.ring.encrypts() {
		c.warnings.report(WrongKey, m[1])
		return true
	}
	if m := lineMissed.FindStringSubmatch(text); m != nil {
		c.missed(m[1])
		return true
	}
	if m := lineUnsent.FindStringSubmatch(text); m != nil {
		if strings.HasPrefix(text, "Failed to send UDP ping") {
			c.missed(c.members.nameAt(m[1]))
		}
		return true
	}
	if m := lineSuspect.FindStringSubmatch(text); m != nil {
		c.warnings.suspicions.Add(1)
		c.probes.suspected(m[1])
		return false
	}
	if m := lineRefuted.FindStringSubmatch(text); m != nil {
		c.warnings.refuted(m[1])
		return true
	}
	return lineTCPOnly.MatchString(text) || lineUnasked.MatchString(text)
}

// missed is called when a member has not answered a UDP probe.
func (c *Cluster) missed(name string) {
	if !c.probes.missed(name) {
		return
	}
	if m, ok := c.members.get(name); ok && m.State == Alive {
		c.warnings.report(UDPBlocked, m.Node+" at "+m.Addr)
	}
}

// maxMissedProbes is how many UDP probes in a row must fail before UDP counts as blocked, while the member can be
// reached in other ways. With 30 % packet loss, fewer failures could be chance.
const maxMissedProbes = 8

// udpProbes counts unanswered UDP probes, to detect a firewall that blocks only UDP. A probe that has led to a
// suspicion is not counted, because the member has then not answered in other ways either.
type udpProbes struct {
	mu      sync.Mutex
	misses  map[string]int // missed probes in a row, without the last one, which may still lead to a suspicion
	overall int            // missed probes in a row, of all members
}

func newUDPProbes() *udpProbes { return &udpProbes{misses: map[string]int{}} }

// missed counts an unanswered probe, and reports whether UDP to that member, or to all members, seems blocked.
func (p *udpProbes) missed(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if name == "" {
		return false
	}
	n, missedBefore := p.misses[name]
	if missedBefore {
		n++
		p.overall++
	}
	p.misses[name] = n
	return n >= maxMissedProbes || n > 0 && p.overall >= maxMissedProbes
}

func (p *udpProbes) suspected(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.misses, name)
}

func (p *udpProbes) answered(name string) {
	p.suspected(name)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.overall = 0
}

// AckPayload and NotifyPingComplete are callbacks for answered UDP probes.
func (d delegate) AckPayload() []byte { return nil }

func (d delegate) NotifyPingComplete(other *memberlist.Node, _ time.Duration, _ []byte) {
	d.c.probes.answered(other.Name)
}
