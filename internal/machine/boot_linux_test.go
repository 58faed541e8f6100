package machine

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// formerMaster has the files of a machine that the Sentinels still name as the master. Its clock is
// the file "now", and moves by $STEP seconds with each answer. Its Redis prints the number of pauses.
var formerMaster = map[string]string{
	"etc/kelpie-redis/address":        "vm1",
	"etc/kelpie-redis/machines":       "vm1\nvm2\nvm3",
	"etc/kelpie-redis/admin.password": "secret",

	"var/lib/kelpie-redis/appendonlydir/appendonly.aof.manifest": "file appendonly.aof.1.base.rdb seq 1 type b",

	"var/lib/kelpie-redis/redis.conf":    "port 6379",
	"var/lib/kelpie-redis/sentinel.conf": "port 26379",

	"now":              "1000000",
	"bin/date":         "#!/bin/sh\ncat now",
	"bin/sleep":        "#!/bin/sh\n[ $1 = 0.5 ] && echo >>pauses",
	"bin/redis-cli":    "#!/bin/sh\nnow=$(cat now)\necho $((now + STEP)) >now\nprintf '%s\\n' vm1 config-epoch 1",
	"bin/redis-server": "#!/bin/sh\nwc -l <pauses",
}

func TestAFormerMasterWaitsTwelveSecondsForAFailover(t *testing.T) {
	for name, tt := range map[string]struct{ step, pauses int }{
		"the Sentinels answer at once": {0, 24},
		"each answer takes a second":   {1, 7},
		"the clock is set back":        {-3600, 24},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			if err := os.CopyFS(root, Files); err != nil {
				t.Fatal(err)
			}
			for file, text := range formerMaster {
				path := filepath.Join(root, file)
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(text+"\n"), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			boot := exec.CommandContext(t.Context(), "sh", "kelpie-redis", "server")
			boot.Dir, boot.Stderr = root, t.Output()
			boot.Env = []string{"MACHINE_ROOT=" + root, "STEP=" + strconv.Itoa(tt.step), "PATH=" + root + "/bin:" + os.Getenv("PATH")}
			out, err := boot.Output()
			if got := strings.TrimSpace(string(out)); err != nil || got != strconv.Itoa(tt.pauses) {
				t.Errorf("Redis started after %q pauses (%v), want %d", got, err, tt.pauses)
			}
		})
	}
}
