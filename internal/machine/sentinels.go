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
	postMaxAge = 10 // seconds; a machine that loses its power leaves its connections open
)

// clientName has no spaces, which Redis refuses.
func (p *post) clientName() string {
	text, _ := json.Marshal(p) // it has only plain types
	return postPrefix + base64.RawURLEncoding.EncodeToString(text)
}

// parsePosts reads a CLIENT LIST. Other users than admin and peer cannot post.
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
	rests   bool   // TILT
	refuses bool   // the login of this machine
	pid     int64
}

func (v view) isReady() bool { return v.master != "" && !v.isBlind && !v.rests }

// survey has the answers of the three Sentinels, by address.
type survey struct {
	views   map[string]view
	keepers map[string]post
	boots   map[string]post
}

// newest returns the master with the highest epoch, if two Sentinels answer. A write is confirmed
// only after two have named its master, so one of any two knows that master.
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

// surveyOf joins the answers, which are by address. Of each sender it takes the newest post.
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

// askSentinel posts mine, if it is not nil, and reads the view and all posts.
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

// links are those to all three Sentinels or servers, by address.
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

// askSentinels asks all at once.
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

// askServers returns the INFO of some servers.
func askServers(ctx context.Context, servers ...*link) []fields {
	infos := make([]fields, len(servers))
	var calls sync.WaitGroup
	for i, l := range servers {
		calls.Go(func() { infos[i] = l.info(ctx) })
	}
	calls.Wait()
	return infos
}
