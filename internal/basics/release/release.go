// Package release defines the number of the release that this source builds. The installation packages, the Python
// and TypeScript clients, and the format of the data in Redis all use the same number. RELEASING.md says how to
// raise it.
package release

import (
	"fmt"
	"regexp"
)

// The parts of the release number. .ci/packages.sh reads the next line.
const Major, Minor, Patch = 1, 10, 0

// Number returns the release number as text, such as "1.5.0".
func Number() string { return fmt.Sprintf("%d.%d.%d", Major, Minor, Patch) }

// untagged matches the time and the commit in the version that Go gives a commit without a tag.
var untagged = regexp.MustCompile(`[-.](\d{14}-[0-9a-f]{12}(\+dirty)?)$`)

// Version returns the version that a program should show. module is the version of its main module in
// debug.BuildInfo. The version of a tagged commit is returned unchanged. For any other commit, Go derives a version
// from the last tag, so Version replaces that part with the release number.
func Version(module string) string {
	if m := untagged.FindStringSubmatch(module); m != nil {
		return "v" + Number() + "-0." + m[1]
	}
	if module == "" || module == "(devel)" {
		return "v" + Number()
	}
	return module
}
