package queue

import (
	"fmt"
	"hash/crc32"
)

// Partition returns one of the eight queues "QUEUE-1of8" to "QUEUE-8of8", always the same one for a
// key. Use it to spread a busy queue over the masters of a Redis Cluster: the names fall into eight
// different eighths of the hash slots. The clients for Python and TypeScript choose the same queue.
//
// Groups, unique keys and ids hold within one queue. So key is the job's group, or else its unique
// key or its id. docs/operate/cluster.md has the other steps.
func Partition(queue, key string) string {
	return fmt.Sprintf("%s-%dof8", queue, crc32.ChecksumIEEE([]byte(key))%8+1)
}
