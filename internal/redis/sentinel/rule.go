package sentinel

import (
	"slices"
	"strings"
	"time"
)

// The Sentinels can disagree, especially during a failover. This file has the two rules that draw a conclusion from
// their answers, as functions without I/O. chooseMaster decides which server is the master. verdictOf decides
// whether a reply is safe although only one replica has acknowledged it.
//
// Suppose that the master A has a write, the replica B has acknowledged it, and the replica C has not. A failover
// that begins now prefers B, because B has more data. But a failover that began a moment ago may already have
// chosen C, and would lose the write. So the reply counts only if the Sentinels, asked after it, show that no
// failover is under way.

// Machines is the number of servers, and of Sentinels, where replies are confirmed.
const Machines = 3

// Confirms reports whether the name of a master turns confirmation on.
func Confirms(master string) bool { return strings.HasSuffix(master, "-confirmed") }

// answer is one Sentinel's last answer, or the error of the last question.
type answer struct {
	asked time.Time     // just before the question was sent; zero until the first question has ended
	took  time.Duration // zero after an error
	err   error

	leadsTo string   // the server that clients should use; in a failover it changes before the field master
	peers   []string // addresses of the other Sentinels
	down    []string // the peers that it flags as down (s_down)

	// These fields are set only if replies are confirmed.
	master string
	flags  string // of the master, such as "s_down,master"
	epoch  int64  // config-epoch, which rises with each failover
}

// chooseMaster returns the server that most Sentinels name. In a tie, the current master stays.
func chooseMaster(answers []answer, current string) string {
	votes := map[string]int{}
	for _, a := range answers {
		if a.leadsTo != "" {
			votes[a.leadsTo]++
		}
	}
	for _, a := range answers {
		if votes[a.leadsTo] > votes[current] {
			current = a.leadsTo
		}
	}
	return current
}

// verdict says whether a reply counts, although only one replica has acknowledged it.
type verdict int

const (
	undecided verdict = iota // a further Sentinel must answer
	stands                   // it counts: a failover that begins now prefers the replica that has it
	doubtful                 // a failover may have chosen the other replica
)

// verdictOf judges a reply that server has given at the time replied. Only the Sentinels that were asked after that
// time count.
//
// Two Sentinels must name the server as a healthy master. That alone is not enough, because only the Sentinel that
// leads a failover shows the failover. So the third Sentinel must answer too, unless both others flag it as down.
func verdictOf(answers []answer, server string, replied time.Time) verdict {
	var agreeing []answer
	silent, ourEpoch, otherEpoch := 0, int64(-1), int64(-1)
	for _, a := range answers {
		switch {
		case a.err != nil || !a.asked.After(replied):
			silent++
		case strings.Contains(a.flags, "failover_in_progress"):
			return doubtful
		case a.master != server:
			otherEpoch = max(otherEpoch, a.epoch)
		case a.flags == "master":
			agreeing, ourEpoch = append(agreeing, a), max(ourEpoch, a.epoch)
		}
	}
	switch {
	case silent > 0 && !missTheSamePeer(agreeing):
		return undecided
	case len(agreeing) < 2 || otherEpoch >= ourEpoch:
		return doubtful
	}
	return stands
}

// missTheSamePeer reports whether two Sentinels both flag the third as down. The third is the peer that both list.
func missTheSamePeer(two []answer) bool {
	if len(two) != 2 {
		return false
	}
	a, b := two[0], two[1]
	common := 0
	for _, peer := range a.peers {
		if !slices.Contains(b.peers, peer) {
			continue
		}
		if !slices.Contains(a.down, peer) || !slices.Contains(b.down, peer) {
			return false
		}
		common++
	}
	return common > 0
}
