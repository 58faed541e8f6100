package redisurl

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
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
		if !errors.As(err, &bad) || !errors.Is(err, jobdata.ErrBadInput) || !strings.Contains(bad.Reason, want) {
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

func TestAddressesOfSentinels(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		url       string
		master    string
		sentinels string
		db        int
		user      string
		want      string // of the error
	}{
		"three Sentinels and a master":         {url: "redis+sentinel://a:1,b:2,[::1]:3/mymaster", master: "mymaster", sentinels: "a:1 b:2 [::1]:3"},
		"the usual port where none is given":   {url: "redis+sentinel://a,b:2/m", master: "m", sentinels: "a:26379 b:2"},
		"a database":                           {url: "redis+sentinel://a:1/m/3", master: "m", sentinels: "a:1", db: 3},
		"user and password are the servers'":   {url: "redis+sentinel://u:p%40ss@a:1,b:2/m", master: "m", sentinels: "a:1 b:2", user: "u"},
		"other options go to the servers":      {url: "redis+sentinel://a:1/m?max_idle_conns=2", master: "m", sentinels: "a:1"},
		"confirmed replies":                    {url: "redis+sentinel://a,b,c/m-confirmed", master: "m-confirmed", sentinels: "a:26379 b:26379 c:26379"},
		"they need a third Sentinel":           {url: "redis+sentinel://a,b/m-confirmed", want: "exactly three different Sentinels"},
		"that is another one":                  {url: "redis+sentinel://a,b,a:26379/m-confirmed", want: "exactly three different Sentinels"},
		"no master":                            {url: "redis+sentinel://u:secret@a:1,b:2", want: `redis URL "redis+sentinel://...a:1,b:2": the name of the master is missing`},
		"an empty Sentinel":                    {url: "redis+sentinel://a:1,,b:2/m", want: "each Sentinel must be host or host:port"},
		"a master with a space":                {url: "redis+sentinel://a:1/my master", want: "must be printable"},
		"an option that nobody knows":          {url: "redis+sentinel://u:secret@a:1/m?colour=red", want: "no such parameter: colour"},
		"a database that is none":              {url: "redis+sentinel://u:secret@a:1/m/x", want: "the database must be a number"},
		"a list of servers without a Sentinel": {url: "redis://u:secret@a:1,b:2/m", want: "redis URL"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := CheckURL(tt.url)
			if tt.want != "" {
				if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "secret") {
					t.Fatalf("CheckURL(%q) = %v, want %q and no password", tt.url, err, tt.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			f, err := parseSentinel(tt.url)
			if err != nil {
				t.Fatal(err)
			}
			if f.master != tt.master || strings.Join(f.sentinels, " ") != tt.sentinels || f.server.DB != tt.db || f.server.Username != tt.user {
				t.Errorf("read %+v of %q", f, tt.url)
			}
			network, addrs, err := Endpoints(tt.url)
			if err != nil || network != "tcp" || !slices.Equal(addrs, f.sentinels) {
				t.Errorf("Endpoints = %s %v, %v", network, addrs, err)
			}
		})
	}
}

func TestSentinelsOwnPasswordAndTLS(t *testing.T) {
	t.Parallel()
	f, err := parseSentinel("rediss+sentinel://u:p@a:1,b:2/m?sentinel_username=s&sentinel_password=q")
	if err != nil {
		t.Fatal(err)
	}
	if f.user != "s" || f.password != "q" || f.server.Username != "u" || f.server.Password != "p" {
		t.Errorf("read %q %q for the Sentinels, %q %q for the servers", f.user, f.password, f.server.Username, f.server.Password)
	}
	if f.server.TLSConfig == nil || f.server.TLSConfig.ServerName != "" {
		t.Error("a certificate is checked against who is dialled, not against the first Sentinel")
	}
}
