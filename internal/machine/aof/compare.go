package aof

import (
	"cmp"
	"fmt"
)

// After a power cut, three machines each have a copy of the data, and the newest copy must become the master.
// Compare orders two copies by the two kinds of evidence that the package comment describes.
//
// Suppose that a replica's files contain the master's last 16 writes, followed by 3 more. The replica is then
// newer. Or suppose that the replica has a stamp which says that the master's file was 5000 bytes long, and that
// file now ends at byte 4000. The master's disk has then lost writes. Without such evidence, Compare does not
// guess.

// End is a position in the append-only files of one server: a file, and a byte offset in it.
type End struct {
	File int64 `json:"file"` // the sequence number of an incremental file, from 1
	Size int64 `json:"size"`
}

// Before reports whether e comes before other.
func (e End) Before(other End) bool {
	return cmp.Or(cmp.Compare(e.File, other.File), cmp.Compare(e.Size, other.Size)) < 0
}

// Stamp records where the master's files ended just before the stamp was written. Redis syncs a write before
// it runs the next command, so everything up to that position was on the master's disk.
type Stamp struct {
	Epoch int64 `json:"epoch"` // the Sentinels' configuration epoch; each epoch has one master
	End   End   `json:"end"`
}

// The keeper writes a stamp with HSET PREFIX:{cluster}:machines stamp STAMP, which reaches the files of the
// replicas like any other write.
const (
	stampKey   = ":{cluster}:machines"
	StampField = "stamp"
)

const stampFormat = "%d %d %d"

func (s Stamp) String() string { return fmt.Sprintf(stampFormat, s.Epoch, s.End.File, s.End.Size) }

func parseStamp(text string) (s Stamp) {
	if _, err := fmt.Sscanf(text, stampFormat, &s.Epoch, &s.End.File, &s.End.Size); err != nil {
		return Stamp{}
	}
	return s
}

// Order says how one copy relates to another.
type Order int

// The results of c.Compare(other).
const (
	Pending      Order = iota // one copy has not been searched for the other's tail yet
	Older                     // other has all writes of c, and more
	Same                      // they end with the same write
	Newer                     // c has all writes of other, and more
	Incomparable              // nothing shows which is newer
)

// Compare returns how c relates to other. epoch is the current configuration epoch of the Sentinels.
func (c *Copy) Compare(other *Copy, epoch int64) Order {
	ours, searched := c.after(other.Tail)
	theirs, otherSearched := other.after(c.Tail)
	switch {
	case c.showsCut(other, epoch):
		return Newer
	case other.showsCut(c, epoch):
		return Older
	case c.Empty && other.Empty, c.Tail != "" && c.Tail == other.Tail:
		return Same
	case other.Empty, ours > 0:
		return Newer
	case c.Empty, theirs > 0:
		return Older
	case c.hasLaterStamp(other, epoch):
		return Newer
	case other.hasLaterStamp(c, epoch):
		return Older
	case searched && otherSearched:
		return Incomparable
	}
	return Pending
}

// after returns how many writes follow a tail in c, or NotFound. searched is false if c has yet to be searched for
// this tail.
func (c *Copy) after(tail Tail) (writes int64, searched bool) {
	if writes, searched = c.After[tail]; !searched {
		return NotFound, tail == ""
	}
	return writes, true
}

// hasLaterStamp reports whether c has a later stamp than other. It trusts only a stamp of the current master in c,
// because a replaced master may have gone on writing stamps that no other copy has.
func (c *Copy) hasLaterStamp(other *Copy, epoch int64) bool {
	if !c.isStampedIn(epoch) || other.Stamp == (Stamp{}) {
		return false
	}
	return other.Stamp.Epoch < epoch || other.Stamp.Epoch == epoch && other.Stamp.End.Before(c.Stamp.End)
}

func (c *Copy) isStampedIn(epoch int64) bool { return c.Stamp != Stamp{} && c.Stamp.Epoch == epoch }

// showsCut reports whether a stamp in c shows that the master's files were once longer than they are now. That
// works even if those files have lost all their writes.
func (c *Copy) showsCut(master *Copy, epoch int64) bool {
	return master.OfMaster && c.isStampedIn(epoch) && master.End.Before(c.Stamp.End)
}
