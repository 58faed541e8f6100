package machine

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// The three machines must exchange information even when no Redis master serves, and the Sentinels are what is
// still reachable then. So each question to a Sentinel does two things. It reads that Sentinel's "view": which
// master it names, and in which epoch. And it exchanges "posts": a keeper, or a Redis that waits to start, encodes
// what it wants to say as the client name of its connection, and reads the posts of the others from CLIENT LIST.
//
// A survey combines the answers of all three Sentinels.

// post is what a keeper, or a Redis that waits to start, tells the other machines.
type post struct {
	health.Facts
	IsBoot  bool      `json:"is_boot,omitempty"`
	Reading bool      `json:"reading,omitempty"` // the keeper is reading its Redis's files
	Copy    *aof.Copy `json:"copy,omitempty"`    // describes those files; set while no master serves

	Unproven unproven `json:"unproven,omitempty"`
	Outage   string   `json:"outage,omitempty"` // the keeper's outage.Note

	idle int64 // seconds since it was posted
}

const (
	postPrefix = "kelpie/"
	// postMaxAge is in seconds. Older posts are ignored, because a machine that loses its power leaves its
	// connections open.
	postMaxAge = 10
)

// clientName encodes the post as a client name. It uses base64, because Redis refuses names with spaces.
func (p *post) clientName() string {
	text, _ := json.Marshal(p) // it has only plain types
	return postPrefix + base64.RawURLEncoding.EncodeToString(text)
}

// parsePosts returns the posts in a reply to CLIENT LIST. It accepts them only from the users admin and peer, so
// that an application cannot forge a post.
func parsePosts(clients string) (all []post) {
	for line := range strings.Lines(clients) {
		client := splitFields(strings.TrimSpace(line), " ", "=")
		name, isPost := strings.CutPrefix(client["name"], postPrefix)
		p := post{idle: client.number("idle")}
		if !isPost || client["user"] != "admin" && client["user"] != "peer" || p.idle < 0 || p.idle >= postMaxAge {
			continue
		}
		if text, err := base64.RawURLEncoding.DecodeString(name); err == nil && json.Unmarshal(text, &p) == nil {
			all = append(all, p)
		}
	}
	return all
}

// view is what one Sentinel says. It is zero without an answer.
type view struct {
	master  string // address
	epoch   int64
	flags   string // of the master
	isBlind bool   // its clock was set back, and it has stopped pinging
	rests   bool   // it is in TILT mode, and starts no failover
	refuses bool   // it refuses the login of this machine
	pid     int64
}

func (v view) isReady() bool { return v.master != "" && !v.isBlind && !v.rests }

// survey holds the views of the Sentinels, and the posts of the keepers and of Redis servers that wait to start.
// Each map is keyed by the address of a machine.
type survey struct {
	views   map[string]view
	keepers map[string]post
	boots   map[string]post
}

// newest returns the master that is named with the highest epoch, or "" if fewer than two Sentinels have answered.
// Two are enough: a write is confirmed only after two Sentinels have named its master, so at least one of any two
// knows that master.
func (s survey) newest() (master string, epoch int64) {
	v, answers := s.highest()
	if answers < 2 {
		return "", 0
	}
	return v.master, v.epoch
}

// highest returns the view with the highest epoch, and how many Sentinels have answered.
func (s survey) highest() (best view, answers int) {
	for _, v := range s.views {
		if v.master == "" {
			continue
		}
		answers++
		if best.master == "" || v.epoch > best.epoch {
			best = v
		}
	}
	return best, answers
}

// namedBy returns the master that both these Sentinels name, or "".
func (s survey) namedBy(two []string) string {
	if master := s.views[two[0]].master; master == s.views[two[1]].master {
		return master
	}
	return ""
}

// copyOf returns the copy that a machine has posted, or nil.
func (s survey) copyOf(address string) *aof.Copy {
	if c := s.keepers[address].Copy; c != nil {
		return c
	}
	return s.boots[address].Copy
}

// answer is the reply of one Sentinel.
type answer struct {
	view
	posts []post
}

// surveyOf combines the answers of the Sentinels, which are keyed by address. A post arrives through each Sentinel,
// and the newest from each sender is kept.
func surveyOf(answers map[string]answer) survey {
	s := survey{map[string]view{}, map[string]post{}, map[string]post{}}
	for address, a := range answers {
		s.views[address] = a.view
		for _, p := range a.posts {
			posts := s.keepers
			if p.IsBoot {
				posts = s.boots
			}
			if known, ok := posts[p.Address]; !ok || p.idle < known.idle {
				posts[p.Address] = p
			}
		}
	}
	return s
}

// askSentinel publishes the post mine at one Sentinel, unless mine is nil, and returns that Sentinel's view and all
// posts that it holds.
func (h *host) askSentinel(ctx context.Context, l *link, mine *post) answer {
	commands := [][]any{{"sentinel", "master", masterName}, {"sentinel", "get-master-addr-by-name", masterName}, {"info"}, {"client", "list"}}
	questions := len(commands)
	if mine != nil {
		commands = slices.Insert(commands, 0, []any{"client", "setname", mine.clientName()})
	}
	replies := l.askAll(ctx, commands...)[len(commands)-questions:]
	master, info := pairsOf(replies[0]), infoOf(replies[2])
	leadsTo, _ := replies[1].StringSlice()
	clients, _ := replies[3].Text()
	if len(master) == 0 || len(leadsTo) == 0 || !slices.Contains(h.all, leadsTo[0]) {
		return answer{view: view{refuses: isRefusal(replies[0].Err())}}
	}
	return answer{view{
		master: leadsTo[0], epoch: master.number("config-epoch"), flags: master["flags"],
		isBlind: sentinel.IsBlind(master), rests: info["sentinel_tilt"] == "1", pid: info.number("process_id"),
	}, parsePosts(clients)}
}

// links holds a link to each of the three Sentinels, or to each of the three Redis servers, by address.
type links map[string]*link

func (h *host) links(port string, timeout time.Duration) links {
	all := links{}
	for _, address := range h.all {
		all[address] = h.link(address, port, timeout)
	}
	return all
}

func (all links) close() {
	for _, l := range all {
		l.close()
	}
}

// askSentinels calls askSentinel for all links concurrently, and combines the answers.
func (h *host) askSentinels(ctx context.Context, all links, mine *post) survey {
	answers := map[string]answer{}
	var calls sync.WaitGroup
	var mu sync.Mutex
	for address, l := range all {
		calls.Go(func() {
			a := h.askSentinel(ctx, l, mine)
			mu.Lock()
			defer mu.Unlock()
			answers[address] = a
		})
	}
	calls.Wait()
	return surveyOf(answers)
}

// askServers asks the servers for their INFO concurrently, and returns the replies in the same order.
func askServers(ctx context.Context, servers ...*link) []fields {
	infos := make([]fields, len(servers))
	var calls sync.WaitGroup
	for i, l := range servers {
		calls.Go(func() { infos[i] = l.info(ctx) })
	}
	calls.Wait()
	return infos
}
