package queue

import (
	"fmt"
	"hash/crc32"
)

// Partition maps a key to one of the eight queues "QUEUE-1of8" to "QUEUE-8of8". The same key always gives the
// same queue, also in the clients for Python and TypeScript. Use it to shard a busy queue over the masters of a
// Redis Cluster: the eight names fall into eight different eighths of the hash slots.
//
// Groups, unique keys and ids apply only within one queue. So pass the job's group as key, or else its unique
// key or its id. docs/operate/cluster.md describes the other steps of sharding a queue.
func Partition(queue, key string) string {
	return fmt.Sprintf("%s-%dof8", queue, crc32.ChecksumIEEE([]byte(key))%8+1)
}
