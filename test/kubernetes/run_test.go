package kubernetes

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

func absolute(t *testing.T, name string) string {
	path, err := filepath.Abs(top + name)
	check(t, err)
	return path
}

func command(t *testing.T, env []string, words ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "KELPIE_CONFIG=off"}, env...)
	return cmd
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited a minute until %s", what)
		}
	}
}

// start runs a process until its output matches a pattern, and returns the pattern's group.
func start(t *testing.T, cmd *exec.Cmd, pattern string) string {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	check(t, err)
	defer log.Close()
	text := func() string { b, _ := os.ReadFile(log.Name()); return string(b) }
	cmd.Stdout, cmd.Stderr = log, log
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test has killed it
		t.Logf("%s:\n%s", cmd, text())
	})
	re := regexp.MustCompile(pattern)
	eventually(t, "the output has "+pattern, func() bool { return re.MatchString(text()) })
	return re.FindStringSubmatch(text())[1]
}

// makeSecrets runs the commands of the page. Each key of a secret becomes the file DIR/SECRET/KEY.
func makeSecrets(t *testing.T, kelpie, redis string) (dir string) {
	const kubectl = `kubectl() {
		[ "$1 $2 $3" = "create secret generic" ]; secret=$4; shift 4; mkdir "$secret"
		for flag; do cp "${flag#--from-file=}" "$secret"; done
	}`
	commands := regexp.MustCompile(`redis://[^']+`).ReplaceAllLiteralString(block(t, "Make the secrets"), redis)
	cmd := command(t, []string{"PATH=" + filepath.Dir(kelpie) + ":" + os.Getenv("PATH")}, "sh", "-ec", kubectl+commands)
	cmd.Dir = t.TempDir()
	output(t, cmd)
	return cmd.Dir
}

// environment returns the variables of a pod's container. Folders of this machine replace its volumes.
func environment(t *testing.T, pod core.PodSpec, secrets string) (env []string) {
	c := pod.Containers[0]
	var replacements []string
	for _, mount := range c.VolumeMounts {
		i := slices.IndexFunc(pod.Volumes, func(v core.Volume) bool { return v.Name == mount.Name })
		if i < 0 {
			t.Fatalf("there is no volume %s", mount.Name)
		}
		folder := t.TempDir()
		if secret := pod.Volumes[i].Secret; secret != nil {
			folder = filepath.Join(secrets, secret.SecretName)
		}
		replacements = append(replacements, mount.MountPath, folder)
	}
	for _, v := range c.Env {
		value := strings.NewReplacer(replacements...).Replace(v.Value)
		switch from := v.ValueFrom; {
		case from == nil:
		case from.SecretKeyRef != nil:
			content, err := os.ReadFile(filepath.Join(secrets, from.SecretKeyRef.Name, from.SecretKeyRef.Key))
			check(t, err)
			value = string(content)
		case from.FieldRef != nil && from.FieldRef.FieldPath == "status.podIP":
			value = "127.0.0.1"
		default:
			t.Fatalf("%s has an unknown source", v.Name)
		}
		replacements = append(replacements, "$("+v.Name+")", value)
		env = append(env, v.Name+"="+value)
	}
	return env
}

// probe waits until each probe succeeds at the port that stands in for the address in a variable.
func probe(t *testing.T, pod core.PodSpec, listens, port string) {
	c := pod.Containers[0]
	client := http.Client{Timeout: 5 * time.Second}
	for _, p := range []*core.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if p == nil {
			continue
		}
		if address := variable(pod, listens); address != ":"+p.HTTPGet.Port.String() {
			t.Errorf("%s: a probe asks port %s of the pod, but %s is %q", c.Name, &p.HTTPGet.Port, listens, address)
		}
		eventually(t, c.Name+" answers "+p.HTTPGet.Path, func() bool {
			answer, err := client.Get("http://127.0.0.1:" + port + p.HTTPGet.Path)
			return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
		})
	}
}

// terminate stops a process as Kubernetes does. It must exit with 0.
func terminate(t *testing.T, cmd *exec.Cmd, pod core.PodSpec) {
	check(t, cmd.Process.Signal(syscall.SIGTERM))
	kill := time.AfterFunc(time.Duration(*pod.TerminationGracePeriodSeconds)*time.Second, func() { _ = cmd.Process.Kill() })
	defer kill.Stop()
	check(t, cmd.Wait())
}

func TestTheNodeAndTheWorkerRunAJobAndStop(t *testing.T) {
	m, kelpie := read(t), absolute(t, "bin/kelpie")
	nodePod, workerPod := m.nodes.Spec.Template.Spec, m.workers.Spec.Template.Spec

	dir, err := os.MkdirTemp("", "redis") // t.TempDir is too long for a socket
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	redis := command(t, nil, cmp.Or(os.Getenv("KELPIE_TEST_REDIS"), "redis-server"), "--port", "0", "--unixsocket", socket, "--dir", dir, "--appendonly", "yes")
	start(t, redis, `(?i)(ready) to accept connections`)
	secrets := makeSecrets(t, kelpie, "unix://"+socket)

	env := environment(t, nodePod, secrets)
	settings := strings.Count("\n"+strings.Join(env, "\n"), "\nKELPIE_")
	want := fmt.Sprintf("ok (no file, %d settings from the environment)\n", settings)
	if got := output(t, command(t, env, kelpie, "config", "check")); got != want {
		t.Fatalf("kelpie config check printed %q, want %q", got, want)
	}
	node := command(t, append(env, "KELPIE_HTTP=127.0.0.1:0", "KELPIE_GOSSIP=127.0.0.1:0"), append([]string{kelpie}, nodePod.Containers[0].Args...)...)
	api := start(t, node, `"127.0.0.1:(\d+)".*http listens`)
	probe(t, nodePod, "KELPIE_HTTP", api)
	output(t, command(t, env, kelpie, "nodes")) // as with kubectl exec

	env = append(environment(t, workerPod, secrets), "KELPIE_API=http://127.0.0.1:"+api, "KELPIE_HEALTH=127.0.0.1:0",
		"PYTHONPATH="+absolute(t, "examples/python")+":"+absolute(t, "clients/python/src"), "PYTHONDONTWRITEBYTECODE=1", "KELPIE_CHAOS_DIR="+t.TempDir())
	worker := command(t, env, workerPod.Containers[0].Command...)
	probe(t, workerPod, "KELPIE_HEALTH", start(t, worker, `/readyz on port (\d+)`))
	output(t, command(t, env, "python3", "-c", "import jobs; assert jobs.issue_ticket.enqueue(1).result(timeout=60)"))

	terminate(t, worker, workerPod)
	terminate(t, node, nodePod)
}
