# Selects the tests of plain "make test". Scripts read it with ".", at the top of the repository.
# shellcheck shell=sh

# The packages that it leaves out: tools that test or measure Kelpie, examples, and some that take far
# longer to link than to test. A new package is in.
left_out='/kelpie/(chaos|clients|deploy|examples|internal/(compat|measure)|node/dashboard/browsertest|cmd/kelpie/internal/(demo|labs|bench|doctor|nodecmd|otlp|store))(/|$)'

# quick_packages prints the packages that it tests. go test starts them in this order and
# ignores a second mention, so the slowest come first.
quick_packages() {
	all=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...) || return
	echo ./chaos/house ./node ./queue ./cmd/kelpie ./cluster ./sweeper ./lock ./node/api ./node/dashboard
	echo "$all" | grep -vE "$left_out"
}

# slow_tests prints the lines of .ci/slow-tests without comments: a package and a test.
slow_tests() { sed -e 's/ *#.*//' -e '/^$/d' .ci/slow-tests; }

# slow_pattern prints a pattern for -skip or -run that matches these tests.
slow_pattern() { slow_tests | sed -e 's/.* /^/' -e 's,/,$/^,g' -e 's/$/$/' | paste -s -d '|' -; }
