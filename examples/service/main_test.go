package main

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// welcomes passes on the lines that the handler logs.
type welcomes chan string

func (w welcomes) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "msg=welcome") {
		w <- string(line)
	}
	return len(line), nil
}

func TestARequestMakesAJobAndASignalStopsTheService(t *testing.T) {
	server := redistest.Dedicated(t, redistest.WithArgs("requirepass", "secret"))
	for name, env := range map[string][2]string{"a variable": {"redis://" + server.Addr(), "secret"}, "the address": {server.URL(), ""}} {
		t.Run("the password is in "+name, func(t *testing.T) {
			listen := fmt.Sprint("127.0.0.1:", testkit.Must(redisserver.FreePort("127.0.0.1")))
			t.Setenv("REDIS_URL", env[0])
			t.Setenv("REDIS_PASSWORD", env[1])
			t.Setenv("LISTEN", listen)
			logged, ended := make(welcomes, 1), make(chan error, 1)
			go func() { ended <- run(slog.New(slog.NewTextHandler(logged, nil))) }()

			testkit.Eventually(t, "the service answers", func() bool {
				if len(ended) > 0 {
					t.Fatal(<-ended)
				}
				r, err := http.Post("http://"+listen+"/signup?email=ada@example.com", "", nil)
				return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
			})
			if line := <-logged; !strings.Contains(line, "ada@example.com") {
				t.Errorf("the handler has logged %q", line)
			}
			testkit.Check(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
			testkit.Check(t, <-ended)
		})
	}
}
