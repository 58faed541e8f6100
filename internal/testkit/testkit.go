// Package testkit has what the tests of several packages share. Only tests import it.
package testkit

import (
	"testing"
)

// Must is for calls that fail only if the test is wrong.
func Must[T any](v T, err error) T {
	NoError(err)
	return v
}

// NoError is Must for a call without a value.
func NoError(err error) {
	if err != nil {
		panic(err)
	}
}

// Check ends the test if there is an error.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
