//go:build !demo

package databases

// "make dev" and "make demo" leave this driver out, since it takes long to download and compile.
import _ "modernc.org/sqlite" // registers the driver "sqlite"
