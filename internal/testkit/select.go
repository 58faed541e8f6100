package testkit

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The suites of .ci/run fail if a test skips itself, unless its reason begins with one of these.
const (
	SlowReason          = "slow:"
	NotApplicableReason = "not applicable:"
)

// PatientEnv is the variable that turns on package patient.
const PatientEnv = "KELPIE_TEST_PATIENT"

// Slow skips the test with -short. Use it if a test takes over 4 s or builds a program.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip(SlowReason, "run it without -short")
	}
}

// NeedsCluster is Slow for a test that starts a Redis Cluster. The suite cluster of .ci/run finds its
// tests by this call, so put it into the test function itself.
func NeedsCluster(t testing.TB) {
	t.Helper()
	Slow(t)
}

// Gate leaves a test out of plain "make test". The gate and all other commands run it. Use it for
// a short test that costs much, if a cheaper one covers the same promise.
func Gate(t testing.TB) {
	t.Helper()
	if OnlyQuick() {
		t.Skip(SlowReason, "the gate runs it")
	}
}

// OnlyQuick reports that this is plain "make test".
func OnlyQuick() bool { return os.Getenv("KELPIE_TEST_QUICK") == "1" }

// NotApplicable skips a test that makes no sense with this system, user or kind of Redis.
// If only a program is missing, use t.Skip.
func NotApplicable(t testing.TB, why string) {
	t.Helper()
	t.Skip(NotApplicableReason, why)
}

// TimesCount reports that durations in real time are judged, which needs an idle machine.
func TimesCount() bool { return os.Getenv("KELPIE_TEST_TIMES") == "1" }

// TooSlow reports that a duration in real time is over its limit, if TimesCount.
func TooSlow(took, limit time.Duration) bool { return TimesCount() && took > limit }

// Timed replaces t.Parallel in a test that judges durations. If TimesCount, the test runs alone.
func Timed(t *testing.T) {
	if !TimesCount() {
		t.Parallel()
	}
}

// OnlyTimed skips a test that does nothing but measure, unless TimesCount.
func OnlyTimed(t testing.TB) {
	t.Helper()
	if !TimesCount() {
		t.Skip(SlowReason, "run it with KELPIE_TEST_TIMES=1")
	}
}

// Pattern returns the value of -run that selects the test or subtest of this name.
func Pattern(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}
