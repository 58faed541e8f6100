# Selects the tests of plain "make test", and says how they and "make demo" are compiled. Scripts
# read it with ".", at the top of the repository.
# shellcheck shell=sh

# quick_flags turns off optimization and debug data, since a first run spends most of its time in
# the compiler. The standard library and the Lua interpreter stay optimized, or the tests would be
# slower. The demo and all tests with -short have these flags, so they share compiled packages.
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
