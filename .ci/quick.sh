# Selects the tests of plain "make test", and says how they, "make dev" and "make demo" are compiled.
# Scripts read it with ".", at the top of the repository.
# shellcheck shell=sh

# quick_flags turns off optimization and debug data, since a first run spends most of its time in
# the compiler. The standard library and the Lua interpreter stay optimized, or the tests would be
# slower. That program and all tests with -short have these flags, so they share compiled packages.
# shellcheck disable=SC2089,SC2090 # go reads the quotes
quick_flags() {
	GOFLAGS="$(go env GOFLAGS) '-gcflags=all=-dwarf=false -N -l' -gcflags=std=-dwarf=false -gcflags=github.com/yuin/gopher-lua/...=-dwarf=false"
	export GOFLAGS
}

# quick_compile ARGS...: compiles what "go list -deps ARGS..." names, and shows progress. It prints
# no compiler errors, since the next command does. With fewer garbage collections the compiler is faster.
quick_compile() {
	GOGC=400 go list -v -export -deps "$@" 2>&1 >/dev/null | {
		count=0
		while read -r line; do
			case $line in
			"go: "*) echo "$line" ;;
			*) [ $(((count += 1) % 50)) -ne 0 ] || echo "  $count packages compiled" ;;
			esac
		done
	}
}

# The packages that only the suites test: tools that test or measure Kelpie, and examples.
left_out='/kelpie/(chaos|clients|deploy|examples|test|tools|internal/lab/(machines|measure)|cmd/kelpie/internal/labs/(demo|bench))(/|$)'

# The packages that it leaves to the gate: the tools of operators, the manual, the models of flows, and
# the tests that start Sentinels. Many take longer to link than to test.
# A new package is in neither list.
left_to_gate='/kelpie/(cmd/kelpie/internal|internal/(features/flows|machine|ops/(admin|notifier|overview|view)|redis|rules/flowrules|store/deadstore|testkit)|node/dashboard)(/|$)'

# quick_packages prints the packages that it tests. go test starts them in this order and
# ignores a second mention, so the slowest come first.
quick_packages() {
	all=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...) || return
	echo ./node ./queue ./cmd/kelpie ./cluster ./sweeper ./lock ./node/internal/api
	if [ "${KELPIE_TEST_QUICK:-1}" = 1 ]; then
		echo "$all" | grep -vE "$left_out|$left_to_gate"
	else
		echo ./test/structure ./node/dashboard
		echo "$all" | grep -vE "$left_out"
	fi
}
