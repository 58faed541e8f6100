package machine

import (
	"fmt"
	"testing"
)

// offsets are those of the master, of this replica and of the other replica.
type offsets [3]int64

func (o offsets) progress(change func(own, master fields)) progress {
	own := fields{"master_link_status": "up", "master_replid": "x", "slave_repl_offset": fmt.Sprint(o[1])}
	master := fields{
		"role": "master", "master_replid": "x", "master_repl_offset": fmt.Sprint(o[0]), "repl_backlog_size": fmt.Sprint(32 << 20), "connected_slaves": "3",
		"slave0": "ip=a,port=6379,state=online,offset=1", "slave1": fmt.Sprint("ip=c,port=6379,state=online,offset=", o[2]), "slave2": "ip=c,port=0,state=wait_bgsave",
	}
	if change != nil {
		change(own, master)
	}
	return progressOf("a", own, master)
}

func TestOnlyAReplicaThatWouldGainLosesItsLink(t *testing.T) {
	t.Parallel()
	const mb = 1 << 20
	start, lagging := offsets{5000, 1000, 4900}, offsets{9000, 2000, 8900}
	for name, tt := range map[string]struct {
		before, now offsets
		closedAt    int64
		change      func(own, master fields)
		want        bool
	}{
		"it lags":                        {start, lagging, 0, nil, true},
		"it lags, and the other is dead": {start, offsets{9000, 2000, 4900}, 0, nil, true},
		"it has caught up":               {start, offsets{9000, 5000, 8900}, 0, nil, false},
		"nothing is written":             {offsets{5000, 5000, 5000}, offsets{5000, 5000, 5000}, 0, nil, false},
		"both replicas are as slow":      {offsets{5000, 1000, 1100}, offsets{9000, 2000, 2100}, 0, nil, false},
		"it reads large payloads":        {offsets{9 * mb, mb, 9 * mb}, offsets{12 * mb, 3 * mb, 12 * mb}, 0, nil, false},
		"it still reads the backlog":     {start, lagging, 3000, nil, false},
		"it has read the backlog":        {start, lagging, 1500, nil, true},
		"the backlog may be too short":   {start, offsets{17 * mb, 2000, 17 * mb}, 0, nil, false},
		"it has no link":                 {start, lagging, 0, func(own, _ fields) { own["master_link_status"] = "down" }, false},
		"it gets a whole copy":           {start, lagging, 0, func(_, master fields) { master["slave0"] = "ip=a,port=6379,state=send_bulk" }, false},
		"there was a failover":           {start, lagging, 0, func(own, master fields) { own["master_replid"], master["master_replid"] = "y", "y" }, false},
		"the master does not answer":     {start, lagging, 0, func(_, master fields) { clear(master) }, false},
	} {
		if got := closesLink(tt.before.progress(nil), tt.now.progress(tt.change), position{"x", tt.closedAt}); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
