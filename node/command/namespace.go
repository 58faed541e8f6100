package command

import (
	"context"
	"fmt"
	"os"

	"github.com/kelpiehq/kelpie/internal/basics/child"
)

// prepareNamespace returns the variables that lead a "kelpie enqueue" in the program to the Redis and the prefix
// of the program's node. Without them the command would use its defaults, which may belong to another cluster.
//
// The address is in a file, because it may contain a password, and programs often print their environment.
func (f *reportFiles) prepareNamespace(ctx context.Context) (env []string, err error) {
	namespace, found := child.NamespaceOf(ctx)
	if !found {
		return nil, nil
	}
	path, err := f.addressFile(namespace.Redis)
	if err != nil {
		return nil, fmt.Errorf("the file for $KELPIE_REDIS cannot be made: %w", err)
	}
	return []string{"KELPIE_REDIS=file:" + path, "KELPIE_PREFIX=" + namespace.Prefix}, nil
}

// addressFile returns the path of a file that contains address, and that only the node's user can read.
//
// A file in memory is preferred. It needs no writable folder, which a container may lack, and it leaves no
// password on the disk when the node is killed.
func (f *reportFiles) addressFile(address string) (path string, err error) {
	if path, ok := memoryFile(address); ok {
		return path, nil
	}
	if f == noReportFiles {
		// Most programs enqueue nothing, so they may still run. If one does call "kelpie enqueue", that command
		// refuses the empty file.
		return os.DevNull, nil
	}
	path = f.dir + "/redis"
	return path, os.WriteFile(path, []byte(address), 0o400)
}
