/**
 * Maps a key to one of the eight queues `QUEUE-1of8` to `QUEUE-8of8`, and returns that queue's name. Use it to
 * shard a busy queue, because a Redis Cluster spreads these queues over its masters. A key always maps to the same
 * queue, also in Python and Go. As the key, use the job's group, or else its unique key or its id.
 */
export function partition(queue: string, key: string): string {
  if (typeof queue !== "string" || typeof key !== "string") throw new TypeError("queue and key: must be texts");
  let crc = -1; // CRC-32, as in zlib
  for (const byte of new TextEncoder().encode(key)) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return `${queue}-${(~crc & 7) + 1}of8`;
}
