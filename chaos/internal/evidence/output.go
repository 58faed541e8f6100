package evidence

import (
	"fmt"
	"strings"
)

// Some chaos runs test the output of jobs: each attempt writes a text, and a reader (a "follower") follows it
// through the HTTP API while nodes are killed. The handler and the judge both compute the text with OutputLine, so
// the judge knows what each byte must be. Followed records what the reader really got.

// OutputLines is how many lines each attempt writes in a run with output.
const OutputLines = 20

// OutputLine returns line n of the output of the attempt with this fence. The lines grow in length and contain
// multi-byte characters, so that they cross the boundaries of the blocks in which output is stored.
func OutputLine(fence int64, n int) string {
	return fmt.Sprintf("%d line %d %s\n", fence, n, strings.Repeat("ä€", 3*n))
}

// FollowedFile is the file in a run's folder that stores one Followed on each line.
const FollowedFile = "followed.jsonl"

// Followed is the output that a reader had received when it saw the job end.
type Followed struct {
	Queue    string         `json:"q"`
	ID       string         `json:"id"`
	Fence    int64          `json:"fence"`
	Pieces   []FollowedText `json:"pieces"`
	HasEnded bool           `json:"ended"`            // false: the reader gave up
	IsLate   bool           `json:"late,omitempty"`   // the reader began after all faults
	Warned   bool           `json:"warned,omitempty"` // the log of the job says that the end is missing
	Restarts int            `json:"restarts,omitempty"`
	Switches int            `json:"switches,omitempty"` // how often it changed to another node
}

// FollowedText is a piece of text, with its byte offset in the output.
type FollowedText struct {
	Offset int    `json:"offset"`
	Text   string `json:"text"`
}

// Events of output that a scenario can require.
const (
	FollowedOutputs    = "outputs followed to their end"
	RestartedOutputs   = "outputs that began again"
	FollowersOfNewNode = "followers that changed their node"
)
