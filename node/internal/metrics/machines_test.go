package metrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

func TestTwoTroublesOfOneCauseAreOneSeries(t *testing.T) {
	t.Parallel()
	stopped := health.Trouble{Cause: health.Stopped, Level: health.Blocks}
	series := make(chan prometheus.Metric, 10)
	sample(series).machines([]health.Machine{
		{Name: "vm1", Disk: &health.Disk{Free: 1}, Troubles: []health.Trouble{stopped, stopped}},
		{Name: "vm2", Troubles: []health.Trouble{stopped}},
	})
	if len(series) != 3 {
		t.Errorf("%d series, want the disk of vm1 and one trouble of each", len(series))
	}
}
