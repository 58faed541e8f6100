package unit

import "testing"

func TestVariablesComeFromTheFileAndThenFromTheEnvironment(t *testing.T) {
	t.Parallel()
	file := "\ufeffexport KELPIE_API=\"http://a,http://b\"\r\n# KELPIE_CA=old\r\n KELPIE_TOKEN = klp_a \r\n"
	got := ReadVariables([]byte(file), func(name string) string { return "own " + name })
	if want := (Variables{"http://a,http://b", "klp_a", "own KELPIE_CA"}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
