// Package machine has the files that run Redis and a Sentinel on each of three machines. The
// package for Debian ships them, deploy/install uses them, and chaos runs test the same files.
package machine

import "embed"

// Files are the script kelpie-redis, and the settings that it expects beside itself.
//
//go:embed kelpie-redis redis.conf sentinel.conf sentinel.acl
var Files embed.FS
