package queue

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheWrongPartOfAnAddressIsNamed(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		`"redis://u:geheim@h:6379/0"`:         "the quotes",
		`'redis://:geheim@h'`:                 "the quotes",
		"h:6379":                              "the scheme is missing",
		"geheim":                              "the scheme is missing",
		"tcp://:geheim@h:6379":                "the scheme must be redis://",
		"redis://:geheim@h/zero":              "the database must be a number",
		"redis://:geheim@h/1/2":               "the database must be a number",
		"redis://:geheim@h?colour=red":        "no such parameter: colour",
		"redis://:geheim@h?dial_timeout=soon": "the parameter dial_timeout must be a duration",
		"redis://:geheim@h?pool_size=many":    "the parameter pool_size must be a number",
		"redis://:geheim@h:x":                 "the port must be a number",
		"redis://user:geheim":                 "the port must be a number",
		"redis://:gehe/im@h:6379":             "/ as %2F",
		"redis://:gehe?im@h:6379":             "/ as %2F",
		"redis://:12?geheim@h:6379":           "/ as %2F",
		"redis://:7002#geheim@h:7001":         "# as %23",
		"redis://:#geheim@h:6379":             "# as %23",
		"rediss://geheim#a=b@h:6379":          "# as %23",
		"redis://:geheim@h1#x@h2":             "# as %23",
		"redis://:1#a@geheim@h":               "# as %23",
		"geheim#://x@h":                       "# as %23",
		"redis+cluster://:7002#geheim=@h:1":   "# as %23",
		"redis+sentinel://:1/m#geheim@h:1/m":  "# as %23",
		"redis://:gehe%im@h:6379":             "written as %25",
		"redis://:gehe im@h:6379":             "a space as %20",
		"redis://:geheim@h:6379 ":             "no white space",
		"redis+sentinel://:geheim@a:1/m/x":    "the database must be a number",
	} {
		err := CheckURL(address)
		var bad *URLError
		if !errors.As(err, &bad) || !errors.Is(err, ErrBadInput) || !strings.Contains(bad.Reason, want) {
			t.Errorf("%s: %v, want %q", address, err, want)
			continue
		}
		if strings.Contains(err.Error(), "geheim") || strings.Contains(bad.Reason, "gehe") {
			t.Errorf("%s: the password is in %q", address, err)
		}
	}
}

func TestAFragmentAndAnEncodedHashAreAccepted(t *testing.T) {
	t.Parallel()
	o, err := ParseURL("redis://:7002%23x@h:7001/3#prod")
	if err != nil || o.Addr != "h:7001" || o.Password != "7002#x" || o.DB != 3 {
		t.Errorf("got %+v, %v", o, err)
	}
}

func TestAPasswordFileIsReadAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"plain":                      "s3cret",
		"a newline":                  "s3cret\n",
		"a byte-order mark, Windows": "\ufeffs3cret\r\n",
		"UTF-16":                     "\xff\xfes\x003\x00c\x00r\x00e\x00t\x00\r\x00\n\x00",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "password")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			_, got, err := identity{passwordFile: file}.login("")
			if err != nil || got != "s3cret" {
				t.Errorf("the password is %q, %v", got, err)
			}
		})
	}
}

func TestACertificateMayHaveAByteOrderMark(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, "ours")
	a.issue("client", "client")
	for _, name := range []string{"ca.crt", "client.crt", "client.key"} {
		pem, err := os.ReadFile(a.file(name))
		if err == nil {
			err = os.WriteFile(a.file(name), append([]byte("\ufeff"), pem...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := ParseURL("rediss://h?ca=" + a.file("ca.crt") + "&cert=" + a.file("client.crt") + "&key=" + a.file("client.key")); err != nil {
		t.Error(err)
	}
}

func FuzzURL(f *testing.F) {
	for _, s := range []string{"", "redis://", "redis://:secret@h:1/2", "rediss://u:secret@[::1]:6379", "unix:///tmp/x.sock", "http://h", "redis://h:99999/x", "%zz", "redis://a b", "redis://:secret@%zz",
		"redis+sentinel://a:1,b:2/m/1?sentinel_password=x", "rediss+sentinel://u:p@[::1]:1,,/", "redis+sentinel://"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		err := CheckURL(s)
		if _, _, same := Endpoints(s); (same == nil) != (err == nil) {
			t.Errorf("CheckURL says %v, Endpoints %v", err, same)
		}
		if err != nil {
			if len(err.Error()) > 2*len(s)+400 {
				t.Errorf("the error has no bound: %v", err)
			}
			return
		}
		if isSentinel(s) {
			return
		}
		o, err := ParseURL(s)
		if err != nil || o.MaxRetries != -1 || !o.ContextTimeoutEnabled || o.PoolSize < 1 || o.Addr == "" {
			t.Errorf("options %+v", o)
		}
	})
}
