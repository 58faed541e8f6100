package structure

import (
	"slices"
	"strings"
	"testing"
)

// Kelpie is built on these libraries by decision. Do not replace one to save a requirement.
func TestTheSixLibrariesAreInUse(t *testing.T) {
	t.Parallel()
	imports, requirements := edges(source(t)), document(t, "go.mod")
	for library, user := range map[string]string{
		"github.com/redis/go-redis/v9":                "queue",
		"github.com/hashicorp/memberlist":             "cluster",
		"github.com/bsm/redislock":                    "lock",
		"github.com/google/uuid":                      "queue",
		"github.com/rs/zerolog":                       "node",
		"github.com/testcontainers/testcontainers-go": "chaos/redistest",
	} {
		if !strings.Contains(requirements, "\t"+library+" v") {
			t.Errorf("go.mod does not require %s", library)
		}
		if !slices.ContainsFunc(imports, func(e edge) bool { return e.from == user && e.to == library && !e.test }) {
			t.Errorf("%s does not import %s", user, library)
		}
	}
}
