// Package release has the number of the release that this source builds. It is also the number of
// the packages, of both clients and of the format of the data. RELEASING.md says how to raise it.
package release

import (
	"fmt"
	"regexp"
)

// The number. .ci/packages.sh reads this line.
const Major, Minor, Patch = 1, 10, 0

// Number returns it as text, such as "1.5.0".
func Number() string { return fmt.Sprintf("%d.%d.%d", Major, Minor, Patch) }

// untagged matches the time and the commit in the version that Go gives a commit without a tag.
var untagged = regexp.MustCompile(`[-.](\d{14}-[0-9a-f]{12}(\+dirty)?)$`)

// Version returns the version of a program, given that of its main module in debug.BuildInfo.
// A tag stays as it is. Go derives other versions from the last tag, so they get the number instead.
func Version(module string) string {
	if m := untagged.FindStringSubmatch(module); m != nil {
		return "v" + Number() + "-0." + m[1]
	}
	if module == "" || module == "(devel)" {
		return "v" + Number()
	}
	return module
}
