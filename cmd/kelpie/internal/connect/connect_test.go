package connect

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// An application that may not read the configuration of the node, or a secret in it, gets a
// hint about its own address.
func TestAnApplicationLearnsWhereToNameItsRedis(t *testing.T) {
	t.Parallel()
	s := Connection{}
	s.AddFlags(&cobra.Command{})
	s.UnreadableConfig = "/etc/kelpie/kelpie.yaml"
	if err := s.CheckKnown(Write); cli.CodeOf(err) != cli.ExitConfig || !strings.Contains(cli.HintOf(err), "KELPIE_REDIS") || !strings.Contains(cli.HintOf(err), "users.acl") {
		t.Errorf("configuration: %v, hint %q", err, cli.HintOf(err))
	}

	dir := t.TempDir()
	secret, config := filepath.Join(dir, "secret"), filepath.Join(dir, "kelpie.yaml")
	if err := os.WriteFile(secret, []byte("redis://127.0.0.1"), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(secret); err == nil {
		testkit.NotApplicable(t, "this user may read every file")
	}
	if err := os.WriteFile(config, []byte("redis: file:"+secret), 0o600); err != nil {
		t.Fatal(err)
	}
	s = Connection{}
	s.AddFlags(&cobra.Command{})
	s.ConfigFile = config
	if err := s.fromFile(); cli.CodeOf(err) != cli.ExitConfig || !strings.Contains(cli.HintOf(err), "KELPIE_REDIS") {
		t.Errorf("credential: %v, hint %q", err, cli.HintOf(err))
	}
}

type redisAnswer string

func (a redisAnswer) Error() string { return string(a) }

func (redisAnswer) RedisError() {}

// One kind of error can have several causes, and each has its own hint.
func TestAHintFitsWhatRedisSaid(t *testing.T) {
	t.Parallel()
	s := &Connection{Redis: URL("redis://h:1")}
	for said, want := range map[string]struct {
		code          int
		message, hint string
	}{
		"NOPERM User few has no permissions to run the 'hgetall' command":                 {cli.ExitRefused, "refused: NOPERM", "ACL SETUSER default +hgetall"},
		"NOPERM this user has no permissions to run the 'zadd' command or its subcommand": {cli.ExitRefused, "refused: NOPERM", "ACL SETUSER default +zadd"},
		"NOPERM No permissions to access a key":                                           {cli.ExitRefused, "refused: NOPERM", "kelpie doctor"},
		"ERR unknown command 'EVALSHA', with args beginning with: 'x'":                    {cli.ExitRefused, "lacks the command EVALSHA, which Kelpie needs", "rename-command EVALSHA"},
		"ERR unknown command `info`, with args beginning with: ":                          {cli.ExitRefused, "lacks the command INFO, which Kelpie needs", "rename-command INFO"},
		"WRONGPASS invalid username-password pair or user is disabled.":                   {cli.ExitRefused, "refused: WRONGPASS", "write user and password into the address"},
		"DENIED Redis is running in protected mode":                                       {cli.ExitRefused, "refused: DENIED", "give Redis a password"},
		"READONLY You can't write against a read only replica.":                           {cli.ExitFailed, "takes no writes", "must name the master"},
		"MISCONF Errors writing to the AOF file: No space left on device":                 {cli.ExitFailed, "takes no writes", "free disk space"},
		"NOREPLICAS Not enough good replicas to write.":                                   {cli.ExitFailed, "takes no writes", "min-replicas-to-write"},
		"OOM command not allowed when used memory > 'maxmemory'.":                         {cli.ExitFailed, "is out of memory", "raise maxmemory"},
		"ERR max number of clients reached":                                               {cli.ExitUnreachable, "has no free connection (maxclients)", "raise maxclients"},
		"LOADING Redis is loading the dataset in memory":                                  {cli.ExitUnreachable, "still loading", "try again"},
		"WRONGTYPE p:{q}:delayed holds a string, not a zset":                              {cli.ExitFailed, "p:{q}:delayed holds a string", "kelpie doctor"},
	} {
		err := s.Explain(store.WrapError("ask", redisAnswer(said)))
		if cli.CodeOf(err) != want.code || !strings.Contains(err.Error(), want.message) || !strings.Contains(cli.HintOf(err), want.hint) {
			t.Errorf("%s: code %d, %v, hint %q", said, cli.CodeOf(err), err, cli.HintOf(err))
		}
	}
}

func TestWhoMayNotReadTheFileLearnsOfIt(t *testing.T) {
	t.Parallel()
	s := Connection{UnreadableConfig: "/etc/kelpie/kelpie.yaml"}
	s.Redis = "redis://127.0.0.1:1"
	_, _, err := s.Open(t.Context(), Read)
	if cli.CodeOf(err) != cli.ExitUnreachable || !strings.Contains(cli.HintOf(err), "/etc/kelpie/kelpie.yaml") || !strings.Contains(cli.HintOf(err), "sudo") {
		t.Errorf("%v, hint %q", err, cli.HintOf(err))
	}
	for name, tt := range map[string]struct {
		args []string
		a    Access
		code int
		told string
	}{
		"a write might go to another namespace": {nil, Write, cli.ExitConfig, ""},
		"a read is told which one this is":      {nil, Read, cli.ExitOK, "namespace kelpie of the Redis at 127.0.0.1:6379"},
		"who names one means it":                {[]string{"--redis", "redis://10.0.0.1"}, Write, cli.ExitOK, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd, told := &cobra.Command{}, &strings.Builder{}
			cmd.SetErr(told)
			s := Connection{}
			s.AddFlags(cmd)
			if err := cmd.ParseFlags(tt.args); err != nil {
				t.Fatal(err)
			}
			s.UnreadableConfig = "/etc/kelpie/kelpie.yaml"
			err := s.CheckKnown(tt.a)
			if code := cli.CodeOf(err); err != nil && code != tt.code || err == nil && tt.code != cli.ExitOK {
				t.Errorf("%v, want exit code %d", err, tt.code)
			}
			if !strings.Contains(told.String(), tt.told) || tt.told == "" && told.Len() > 0 {
				t.Errorf("told %q, want %q", told, tt.told)
			}
		})
	}
}

func TestHintsNameTheUserOfTheAddress(t *testing.T) {
	for address, want := range map[URL]string{"redis://kelpie:pw@db.invalid/1": "kelpie", "redis+cluster://a:pw@db.invalid:6379": "a", "redis://db.invalid": "default"} {
		if got := (&Connection{Redis: address}).user(); got != want {
			t.Errorf("%s: user %q, want %q", address, got, want)
		}
	}
}

func TestShardsBehindOneAddressGetAdviceForAManagedService(t *testing.T) {
	t.Parallel()
	s := Connection{}
	s.AddFlags(&cobra.Command{})
	plain := store.WrapError("read queues", redisAnswer("CROSSSLOT Keys in request don't hash to the same slot"))
	err := s.Explain(plain)
	if cli.CodeOf(err) != cli.ExitConfig || !strings.Contains(cli.HintOf(err), "OSS cluster policy") || !strings.Contains(plain.Error(), "OSS cluster policy") {
		t.Errorf("%v; explained: %v, hint %q", plain, err, cli.HintOf(err))
	}
}
