//go:build !demo

package databases

// This import lets an outbox be a SQLite file. It has a file of its own so that the build tag "demo" can leave it
// out: "make dev" and "make demo" should be ready quickly, and this driver takes long to download and compile.
// openSQLite notices if the driver is missing, and says so.
import _ "modernc.org/sqlite" // registers the driver "sqlite"
