//go:build !race

package node

// Of a plain test run.
const (
	defaultSeeds = 300
	plantsTested = 8
	manyQueues   = 1000
	sideBySide   = 16
)
