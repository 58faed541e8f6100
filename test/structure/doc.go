// Package structure holds the rules of this repository as tests: which package may
// import which (layers), what may be linked where (walls), names that say
// nothing, and sizes. It reads the source with go/parser, for every platform at
// once, and needs neither a build nor a Redis. The units of deploy/systemd are
// held to rules as well.
//
// A rule that is in the way can be changed, here and with the reason: that is
// what the tests are for. What they do not look at: tests' sizes, and the use
// of reflection or go:linkname to get around a layer.
package structure
