//go:build race

package node

// Of a plain test run: the race detector makes each seed five times as slow.
const (
	defaultSeeds = 50
	plantsTested = 4
	manyQueues   = 200
	sideBySide   = 6
)
