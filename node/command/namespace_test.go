package command

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

var staging = child.Namespace{Redis: "redis://kelpie:hunter2@redis.invalid:6379", Prefix: "staging"}

func TestAProgramGetsTheNamespaceOfItsNodeButNoPassword(t *testing.T) {
	t.Parallel()
	h, dir := shell(t, `env > env; f=${KELPIE_REDIS#file:}; cat "$f" > address; ls -lL "$f" > mode`)
	// One program can have several nodes.
	for _, namespace := range []child.Namespace{staging, {Redis: "unix:///other.sock", Prefix: "other"}} {
		testkit.Check(t, h.Run(child.WithNamespace(t.Context(), namespace), job("")))
		env := "\n" + read(t, dir, "env")
		if !strings.Contains(env, "\nKELPIE_PREFIX="+namespace.Prefix+"\n") || strings.Contains(env, "hunter2") {
			t.Errorf("the environment must have the prefix, and no password: %s", env)
		}
		if got := read(t, dir, "address"); got != namespace.Redis {
			t.Errorf("the file contains %q, want %q", got, namespace.Redis)
		}
		if mode := read(t, dir, "mode"); !strings.HasPrefix(mode, "-r--------") {
			t.Errorf("others may read the file: %s", mode)
		}
	}
}

func TestOptionsCanNameAnotherNamespace(t *testing.T) {
	t.Parallel()
	h := handler(t, Options{
		Program: "sh", Args: []string{"-c", "echo $KELPIE_REDIS $KELPIE_PREFIX; exit 1"}, Env: []string{"KELPIE_REDIS=unix:///other.sock", "KELPIE_PREFIX=other"},
	})
	if err := h.Run(child.WithNamespace(t.Context(), staging), job("")); err == nil || err.Error() != "exit 1: unix:///other.sock other" {
		t.Errorf("%v, want the values of Options.Env", err)
	}
}
