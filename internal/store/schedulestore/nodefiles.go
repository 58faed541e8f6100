package schedulestore

import (
	"context"
	"encoding/json"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A node's configuration file can declare schedules without naming an app. These schedules must keep firing while
// that node restarts or is down for a while, although no live node declares them then. So the sweeper remembers
// which schedules each such node had. It stores that in Redis, so that the next sweeper knows it too.

// NodeFile is what the sweeper remembers about a node whose configuration file has schedules but names no app.
// Times are in Unix ms.
type NodeFile struct {
	Set      string `json:"set"` // ScheduleSet.ID
	Revision string `json:"revision"`
	Joined   int64  `json:"joined"`         // when the first known node of this name started
	Left     int64  `json:"left,omitempty"` // when the node stopped; 0 while it runs
}

// nodeFilesField is the field of the shared hash meta that contains all NodeFiles, as JSON.
const nodeFilesField = "node files"

// NodeFiles returns the remembered files by the name of their node. Without an error, the map is not nil.
func (c Store) NodeFiles(ctx context.Context) (map[string]NodeFile, error) {
	text, err := c.Redis.HGet(ctx, c.Keys.Shared("meta"), nodeFilesField).Bytes()
	if err != nil && !store.IsNil(err) {
		return nil, store.WrapError("read the files of nodes", err)
	}
	var files map[string]NodeFile
	if json.Unmarshal(text, &files) != nil || files == nil { // the sweeper notes the live nodes again
		files = map[string]NodeFile{}
	}
	return files, nil
}

// SetNodeFiles replaces the remembered files. It also works while Redis is full.
func (c Store) SetNodeFiles(ctx context.Context, files map[string]NodeFile) error {
	text, _ := json.Marshal(files) // plain fields: cannot fail
	err := c.ForceTx(ctx, func(pipe store.Pipe) { pipe.HSet(ctx, c.Keys.Shared("meta"), nodeFilesField, text) })
	return store.WrapError("note the files of nodes", err)
}
