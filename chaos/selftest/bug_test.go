package selftest

import (
	"context"
	"fmt"
	"maps"

	"github.com/kelpiehq/kelpie/chaos/fault/cluster"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Bug is a protection that is missing.
type Bug struct {
	Name       string
	Says       string   // what is missing
	Scenario   string   // whose plan shows it
	Invariants []string // one of them must be violated
	Edits      []Edit
}

// Edit is a type of this package, so that its literals need no field names.
type Edit testkit.Edit

// Apply returns the whole text of each file that a bug changes, by its path.
func (b Bug) Apply(root string) (map[string][]byte, error) {
	var edits []testkit.Edit
	for _, e := range b.Edits {
		edits = append(edits, testkit.Edit(e))
	}
	changed, err := testkit.Apply(root, edits...)
	if err != nil {
		return nil, fmt.Errorf("bug %s: %w", b.Name, err)
	}
	return changed, nil
}

// Build builds a kelpie with the bug at path. dir is for the changed files; more has
// further ones.
func (b Bug) Build(ctx context.Context, root, dir, path string, more map[string][]byte) error {
	changed, err := b.Apply(root)
	if err != nil {
		return err
	}
	maps.Copy(changed, more)
	if err := cluster.Build(ctx, root, dir, path, changed); err != nil {
		return fmt.Errorf("bug %s: %w", b.Name, err)
	}
	return nil
}
