package hosts

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// secrets returns all passwords and the first token, as the first machine has them now.
func (t *three) secrets(ctx context.Context) []string {
	return strings.Fields(t.nodes[0].sh(ctx, `cd /etc/kelpie-redis; cat *.acl application.env | grep -Eo '\b[0-9a-f]{48}\b|klp_\w+' | sort -u`))
}

// overhear captures the bridge of the hosts during do. It returns the secrets and payloads that have passed in clear.
func (t *three) overhear(ctx context.Context, what string, do func()) (heard []string) {
	file := filepath.Join(t.dir, "capture")
	defer os.Remove(file)
	dump := exec.CommandContext(ctx, "tcpdump", "-Z", "root", "-n", "-B", "32768", "-i", network, "-w", file)
	log := bufio.NewScanner(must(dump.StderrPipe()))
	check(dump.Start())
	defer dump.Process.Kill()
	if !log.Scan() || !strings.Contains(log.Text(), "listening on") {
		check(fmt.Errorf("tcpdump: %s", log.Text()))
	}
	wanted := append(t.secrets(ctx), payloadMark)
	do()
	check(dump.Process.Signal(syscall.SIGTERM))
	var counts []string
	for log.Scan() {
		counts = append(counts, log.Text())
	}
	check(dump.Wait())
	packets := must(os.ReadFile(file))
	wanted = slices.Compact(slices.Sorted(slices.Values(append(wanted, t.secrets(ctx)...))))
	t.info("capture of "+what, fmt.Sprintf("%d MB, searched for %d secrets and marks; %s", len(packets)>>20, len(wanted), strings.Join(counts, ", ")))
	return slices.DeleteFunc(wanted, func(word string) bool { return !bytes.Contains(packets, []byte(word)) })
}
