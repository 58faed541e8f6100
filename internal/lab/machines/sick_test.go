package machines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
)

func TestDamageCanBeNoticedWhereverALargePayloadIs(t *testing.T) {
	set := func(size int) string {
		return fmt.Sprintf("*3\r\n$3\r\nset\r\n$1\r\nk\r\n$%d\r\n%s\r\n", size, strings.Repeat("x", size))
	}
	dir := t.TempDir()
	write := func(name string, content []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("appendonly.aof.manifest", []byte("file writes.aof seq 1 type i\n"))
	const small = 100
	for before := range small {
		file := []byte(strings.Repeat(set(200), before) + set(8<<10) + strings.Repeat(set(200), small-before))
		write("writes.aof", file)
		if damage := aof.Read(dir).Damage; damage != "" {
			t.Fatalf("a whole file is damaged: %s", damage)
		}
		write("writes.aof", Damage(file))
		if aof.Read(dir).Damage == "" {
			t.Errorf("the damage is not noticed if the payload follows %d small writes", before)
		}
	}
}
