package hosts

import "context"

// turnOnAPI follows docs/production/access.md on one host, and restores its settings afterwards.
func (b *testbed) turnOnAPI(ctx context.Context, h *host) {
	token := h.sh(ctx, "kelpie token new --name ops --role read --queue '*' --file /etc/kelpie/tokens 2>/dev/null")
	answers := func(what, want string) {
		got := h.sh(ctx, "curl -s -o /dev/null -w '%%{http_code}' -H 'Authorization: Bearer %s' http://127.0.0.1:9746/v1/queues", token)
		b.holds(what, got == want, got)
	}
	restart := func(text string) {
		h.put(ctx, "/etc/kelpie/kelpie.yaml", "root:kelpie", "0640", text)
		h.sh(ctx, "systemctl restart kelpie")
	}
	answers("the API is off without its setting", "404")
	restart(settings + "http_tokens: /etc/kelpie/tokens\n")
	answers("the unit reads the token file", "200")
	h.sh(ctx, "kelpie token new --name next --role read --queue '*' --file /etc/kelpie/tokens; sed -i '/^ops /d' /etc/kelpie/tokens")
	answers("a revoked token is refused without a restart", "401")
	restart(settings)
}
