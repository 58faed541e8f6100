/**
 * Returns one of the eight queues `QUEUE-1of8` to `QUEUE-8of8`, which a Redis Cluster spreads over its masters.
 * A key always gets the same one, also in Python and Go. Use the group of the job as the key, or else
 * its unique key or its id.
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
