package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// service describes how a managed service differs from a plain Redis.
type service struct {
	runsJobs       bool              // Kelpie should work there
	aof            bool              // the append-only file is on
	lacks          []string          // unknown commands, such as "wait" or "acl setuser"
	infoLacks      string            // a regular expression for the fields that INFO leaves out
	infoHas        map[string]string // the fields of INFO that have other values
	scriptsNeedKey bool              // a script without a key is refused
	scriptsLack    string            // "info" or "time", if only scripts may not call it
	shards         sharding
}

type sharding int

const (
	unsharded sharding = iota
	announced          // a Redis Cluster with one address for all hash slots
	hidden             // looks like one server, but refuses a command with keys of several hash slots
)

// standIn is a proxy that gives a real Redis the rules of a service.
type standIn struct {
	service
	behind   *redistest.Server
	admin    *redis.Client // of behind, with all rights
	listener net.Listener
}

func startStandIn(t *testing.T, rules service) *standIn {
	options := []redistest.Option{redistest.WithArgs("maxmemory", "100mb", "maxmemory-policy", "volatile-lru")}
	if rules.aof {
		options = append(options, redistest.WithAOF("everysec"))
	}
	s := &standIn{service: rules, behind: redistest.Dedicated(t, options...), listener: testkit.Must(net.Listen("tcp", "127.0.0.1:0"))}
	s.admin = s.behind.Client(t)
	// A proxy does not see the commands inside a script, so the rights of its Redis user refuse them.
	rights := []string{"on", "nopass", "~*", "&*", "+@all"}
	if s.scriptsLack != "" {
		rights = append(rights, "-"+s.scriptsLack)
	}
	testkit.Check(t, s.admin.ACLSetUser(t.Context(), "proxy", rights...).Err())
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			client, err := s.listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { s.serve(t.Context(), client) })
		}
	})
	t.Cleanup(func() { _ = s.listener.Close(); serving.Wait() })
	return s
}

func (s *standIn) url() string {
	if s.shards == announced {
		return "redis+cluster://" + s.listener.Addr().String()
	}
	return "redis://" + s.listener.Addr().String()
}

// serve answers the commands of one connection. It passes on the commands that arrive together in one write, because
// a round trip for each command of a pipeline would make the stand-in too slow for the time limits of the doctor.
func (s *standIn) serve(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", s.behind.Addr())
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })()
	commands, replies := bufio.NewReader(client), bufio.NewReader(server)
	_, _ = io.WriteString(server, "AUTH proxy any\r\n")
	_, _, err = readValue(replies)
	var transaction []string // its keys so far; nil outside of a transaction
	for err == nil {
		var passed, out strings.Builder
		var answers []string // one for each command
		for len(answers) == 0 || commands.Buffered() > 0 {
			command, words, err := readValue(commands)
			if err != nil {
				return
			}
			words[0] = strings.ToLower(words[0])
			keys := append(transaction, keysOf(words)...)
			switch {
			case words[0] == "multi":
				transaction = []string{}
			case words[0] == "exec":
				transaction = nil
			case transaction != nil:
				transaction = keys
			}
			answer := s.answer(ctx, words, keys)
			if answer == "" {
				passed.WriteString(command)
			}
			answers = append(answers, answer)
		}
		_, _ = io.WriteString(server, passed.String()) // if this fails, the read of the replies fails too
		for _, answer := range answers {
			if answer == "" {
				if answer, _, err = readValue(replies); err != nil {
					return
				}
			}
			out.WriteString(answer)
		}
		_, err = io.WriteString(client, out.String())
	}
}

// answer returns the reply of the service, or "" if the Redis behind it replies.
func (s *standIn) answer(ctx context.Context, words, keys []string) string {
	name, withSubcommand := words[0], strings.ToLower(strings.Join(words[:min(2, len(words))], " "))
	maySpanSlots := s.shards == unsharded || s.shards == hidden && slices.Contains([]string{"del", "mget", "exists", "unlink"}, name)
	switch {
	case slices.Contains(s.lacks, name), slices.Contains(s.lacks, withSubcommand):
		return fmt.Sprintf("-ERR unknown command '%s', with args beginning with: \r\n", name)
	case s.scriptsNeedKey && strings.HasPrefix(name, "eval") && len(keys) == 0:
		return "-ERR Lua scripts without any input keys are not supported.\r\n"
	case !maySpanSlots && slices.ContainsFunc(keys, func(key string) bool { return hashTag.FindString(key) != hashTag.FindString(keys[0]) }):
		return "-CROSSSLOT Keys in request don't hash to the same slot\r\n"
	case s.shards == announced && withSubcommand == "cluster slots":
		own := s.listener.Addr().(*net.TCPAddr)
		return fmt.Sprintf("*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n%s:%d\r\n%s", bulk(own.IP.String()), own.Port, bulk(strings.Repeat("a", 40)))
	case s.shards == announced && withSubcommand == "cluster myid":
		return bulk(strings.Repeat("a", 40))
	case name == "info":
		return bulk(s.info(ctx, words[1:]))
	case name == "time" && s.scriptsLack == "time":
		now := s.admin.Time(ctx).Val()
		return "*2\r\n" + bulk(fmt.Sprint(now.Unix())) + bulk(fmt.Sprint(now.Nanosecond()/1000))
	}
	return ""
}

func (s *standIn) info(ctx context.Context, sections []string) string {
	lacks := regexp.MustCompile("^(" + s.infoLacks + ")$")
	var text strings.Builder
	for line := range strings.Lines(s.admin.Info(ctx, sections...).Val()) {
		switch field, _, _ := strings.Cut(line, ":"); {
		case lacks.MatchString(field), field == "valkey_version" && s.infoHas["redis_version"] != "":
		case field == "cluster_enabled" && s.shards == announced:
			text.WriteString("cluster_enabled:1\r\n")
		case s.infoHas[field] != "":
			text.WriteString(field + ":" + s.infoHas[field] + "\r\n")
		default:
			text.WriteString(line)
		}
	}
	return text.String()
}

var (
	hashTag   = regexp.MustCompile(`\{[^}]+\}`)
	kelpieKey = regexp.MustCompile(`^[\w.-]+:\{[^}]+\}:`)
)

// keysOf returns the keys of a command of Kelpie.
func keysOf(words []string) []string {
	if strings.HasPrefix(words[0], "eval") {
		n, _ := strconv.Atoi(words[2])
		return words[3 : 3+n]
	}
	return slices.DeleteFunc(slices.Clone(words), func(word string) bool { return !kelpieKey.MatchString(word) })
}

func bulk(text string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text) }

// readValue reads one command or reply in RESP2. It returns its bytes, and the bulk strings in it.
func readValue(in *bufio.Reader) (raw string, words []string, err error) {
	if raw, err = in.ReadString('\n'); err != nil {
		return "", nil, err
	}
	n, _ := strconv.Atoi(strings.TrimSpace(raw[1:]))
	if raw[0] == '$' && n >= 0 {
		text := make([]byte, n+len("\r\n"))
		_, err = io.ReadFull(in, text)
		return raw + string(text), []string{string(text[:n])}, err
	}
	if raw[0] != '*' {
		return raw, nil, nil
	}
	for range n {
		item, more, err := readValue(in)
		if err != nil {
			return "", nil, err
		}
		raw, words = raw+item, append(words, more...)
	}
	return raw, words, nil
}
