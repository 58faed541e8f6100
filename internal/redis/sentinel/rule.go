package sentinel

import (
	"slices"
	"strings"
	"time"
)

// Machines is the number of servers, and of Sentinels, where replies are confirmed.
const Machines = 3

// Confirms reports whether the name of a master turns confirmation on.
func Confirms(master string) bool { return strings.HasSuffix(master, "-confirmed") }

// answer is what one Sentinel has said, or why it has not.
type answer struct {
	asked time.Time     // before the question was sent; zero until the first one has ended
	took  time.Duration // zero after an error
	err   error

	leadsTo string   // the server for clients; in a failover it changes before master does
	peers   []string // addresses of the other Sentinels
	down    []string // those of them that it flags s_down

	// only where replies are confirmed
	master string
	flags  string // of the master, such as "s_down,master"
	epoch  int64  // config-epoch, which rises with each failover
}

// chooseMaster returns the server that most Sentinels name. A tie keeps the current one.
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

// verdict says whether a reply counts that only one replica has confirmed.
type verdict int

const (
	undecided verdict = iota // a further Sentinel must answer
	stands                   // a failover that begins now prefers the replica that has it
	doubtful                 // a failover may have chosen the other replica
)

// verdictOf judges a reply of server by the Sentinels that were asked after it had arrived.
//
// Two must name the server as a healthy master. That is not enough, because only the Sentinel that
// leads a failover shows it. So the third must answer too, unless both others take it for down.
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

// missTheSamePeer reports that two Sentinels flag the third as down. It is the peer that both list.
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
