package doctor

import (
	"context"
	"net"
	"testing"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestAProbeCountsLostPackets(t *testing.T) {
	t.Parallel()
	conn := testkit.Must(new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:0"))
	defer conn.Close()
	go func() { // it echoes, but drops the first datagram of every second sender
		packet, senders := make([]byte, 1000), map[string]bool{}
		for {
			n, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			isNew := !senders[from.String()]
			senders[from.String()] = true
			if !isNew || len(senders)%2 == 0 {
				_, _ = conn.WriteTo(packet[:n], from)
			}
		}
	}()
	got := runProbe(t.Context(), func(ctx context.Context) error { return cluster.PingUDP(ctx, conn.LocalAddr().String(), "kelpie", nil) })
	if got.answered == 0 || got.missed < leastLoss {
		t.Errorf("got %+v, want an open port with loss", got)
	}
}
