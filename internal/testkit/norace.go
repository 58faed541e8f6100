//go:build !race

package testkit

// HasRaceDetector reports that the tests were built with -race.
const HasRaceDetector = false
