// Command gonames prints a Go file that names each exported symbol, field and method of the module
// that the tests of a package do not name yet. That file stops compiling when one of them is
// removed or changes its type. It prints nothing if there is no new name. "make release-guard" runs it.
//
//	gonames ./test/compat
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: gonames PACKAGE")
		os.Exit(2)
	}
	text, err := newNames(".", os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "gonames:", err)
		os.Exit(1)
	}
	fmt.Print(text)
}

// newNames returns the file for the package tests of the module in dir.
func newNames(dir, tests string) (string, error) {
	m, err := load(dir, tests)
	if err != nil {
		return "", err
	}
	f := newFile(m)
	for _, p := range m.public {
		for _, name := range p.Scope().Names() {
			if err := f.addSymbol(p.Scope().Lookup(name)); err != nil {
				return "", err
			}
		}
	}
	return f.text()
}
