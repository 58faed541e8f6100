package release

import "testing"

func TestABuildWithoutATagHasTheNumber(t *testing.T) {
	t.Parallel()
	v := "v" + Number()
	for module, want := range map[string]string{
		"":                                   v,
		"(devel)":                            v,
		"v0.0.0-20261221063357-d97411db1333": v + "-0.20261221063357-d97411db1333",
		"v1.2.4-0.20261221063357-d97411db1333+dirty": v + "-0.20261221063357-d97411db1333+dirty",
		"v1.2.4-rc1.0.20261221063357-d97411db1333":   v + "-0.20261221063357-d97411db1333",
		"v1.2.3":     "v1.2.3",
		"v1.2.3-rc1": "v1.2.3-rc1",
	} {
		if got := Version(module); got != want {
			t.Errorf("module %q has the version %q, want %q", module, got, want)
		}
	}
}
