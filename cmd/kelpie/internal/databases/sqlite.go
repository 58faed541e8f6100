//go:build !demo

package databases

// "make demo" leaves this driver out, since it takes long to download and compile.
import _ "modernc.org/sqlite" // registers the driver "sqlite"
