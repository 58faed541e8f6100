package machine

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/rules/outage"
)

// Notifications are sent by nodes, so nobody would hear that all nodes are gone. In that case the keepers send one.
// Package outage chooses which keeper does so, and the keepers exchange its notes through the Sentinels
// (sentinels.go).
//
// A keeper has two signs that a node runs. While Redis works, one node (the "watcher" of package notifier) looks
// for problems to report, and keeps renewing a lease for that role. While Redis is down, the nodes report that
// themselves, and still answer HTTP requests. A node that keeps crashing shows both signs now and then, so a sign
// counts only when it has lasted for 10 seconds.

const (
	// NotifyFile is the path of the file with a keeper's Notify.
	NotifyFile = "/etc/kelpie-redis/" + notifyName

	notifyName = "notify.json"
	outageName = "outage" // in the folder of the data, so that it outlasts a boot
	steadyFor  = 10 * time.Second
	renewEvery = 6 * time.Second // a watcher renews its lease more often than this
)

// Notify is what a keeper needs from the settings of its node, which it may not read itself.
type Notify struct {
	URL      string `json:"url"`       // of the setting notify; a secret
	HTTPPort string `json:"http_port"` // of the nodes, or ""
}

// ReadNotify returns the zero Notify if the file is missing or cannot be read.
func ReadNotify(path string) (n Notify) {
	_ = json.Unmarshal([]byte(readText(path)), &n)
	return n
}

// Write replaces the file at path, or removes it if n has no URL. Besides root, only the group of the folder,
// which is the keeper's group, may read the file.
func (n Notify) Write(path string) error {
	if n.URL == "" {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	var folder unix.Stat_t
	if err := unix.Stat(filepath.Dir(path), &folder); err != nil {
		return err
	}
	return atomicfile.Fill(path, 0o600, func(f *os.File) error {
		return errors.Join(json.NewEncoder(f).Encode(n), f.Chown(-1, int(folder.Gid)), f.Chmod(0o640))
	})
}

// nodeSigns has the signs of life that a keeper has seen of the nodes.
type nodeSigns struct {
	watcher, leaseEnd string        // as last read from Redis
	renewedAt         time.Duration // when the keeper last saw leaseEnd change
	watching          streak
	answering         map[string]*streak // by the address of a machine
}

// seeLease notes the watcher's lease, and reports whether one process has kept renewing it.
func (n *nodeSigns) seeLease(watcher, leaseEnd string, now time.Duration) bool {
	isSame := watcher != "" && watcher == n.watcher
	if isSame && leaseEnd != n.leaseEnd {
		n.renewedAt = now
	}
	n.watcher, n.leaseEnd = watcher, leaseEnd
	isRenewed := isSame && n.renewedAt != 0 && now-n.renewedAt < renewEvery
	return n.watching.add(isRenewed, now) >= steadyFor
}

// seeAnswer notes whether the node of a machine has answered, and reports whether it has kept answering.
func (n *nodeSigns) seeAnswer(address string, answers bool, now time.Duration) bool {
	if n.answering[address] == nil {
		n.answering[address] = new(streak)
	}
	return n.answering[address].add(answers, now) >= steadyFor
}

// watchNodes looks for a running node each second, and sends the alert or the all-clear when it is due. It reads
// NotifyFile each time, so that "kelpie machines apply" need not restart the keeper.
func (k *keeper) watchNodes(ctx context.Context) {
	own := k.link(k.self, redisPort, askTimeout)
	defer own.close()
	signs := nodeSigns{answering: map[string]*streak{}}
	saved := readText(k.data, outageName)
	alarm := outage.NewAlarm(true, saved)
	for sleep(ctx, time.Second) {
		to := ReadNotify(filepath.Join(k.etc, notifyName))
		if to.URL == "" {
			// A new alarm has no turn to send, so the other keepers do not wait for this one.
			alarm = outage.NewAlarm(true, saved)
			k.locked(func() { k.outage = "" })
			continue
		}
		runs := k.findNode(ctx, own, &signs, to.HTTPPort)
		if report, isDue := alarm.Look(time.Now(), !runs, k.self, k.otherAlarms()); isDue {
			err := k.PostNoNode(ctx, to.URL, k.prefix(), report, k.latest().hasMaster())
			k.report("send a notification about the nodes", err)
			alarm.Sent(time.Now(), err)
		}
		k.locked(func() { k.outage = alarm.Note().String() })
		if lasting := alarm.Lasting(); lasting != saved {
			saved = lasting
			k.report("record the outage of the nodes", writeFile(filepath.Join(k.data, outageName), saved))
		}
	}
}

// findNode reports whether a node runs. It reads the lease from this machine's Redis, also if that is a replica,
// because the user peer may not read it from the others.
func (k *keeper) findNode(ctx context.Context, own *link, signs *nodeSigns, httpPort string) bool {
	var watcher, leaseEnd string
	if lease, _ := own.ask(ctx, "hmget", k.prefix()+":{cluster}:notices", "watcher", "until").Slice(); len(lease) == 2 {
		watcher, _ = lease[0].(string)
		leaseEnd, _ = lease[1].(string)
	}
	if signs.seeLease(watcher, leaseEnd, uptime()) {
		clear(signs.answering)
		return true
	}
	return httpPort != "" && slices.ContainsFunc(k.all, func(address string) bool {
		call, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		return signs.seeAnswer(address, k.NodeAnswers(call, net.JoinHostPort(address, httpPort)), uptime())
	})
}

// hasMaster reports that the master which the Sentinels name serves.
func (s observation) hasMaster() bool {
	master, _ := s.newest()
	return s.isTheMaster() || s.peers[master].serves()
}

func (k *keeper) otherAlarms() (peers []outage.Peer) {
	keepers := k.collected().keepers
	for _, address := range k.others {
		if p, isHeard := keepers[address]; isHeard {
			peers = append(peers, outage.Peer{Name: address, Note: outage.ParseNote(p.Outage)})
		}
	}
	return peers
}
