package dashboard

import (
	"html/template"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestThePageNodesHasARowForEachMachine(t *testing.T) {
	t.Parallel()
	r := &sentinel.Reserve{Machines: health.Diagnose([]health.Seen{
		{Facts: health.Facts{Name: "vm1", Disk: health.Disk{Size: 4 << 30, Free: 3 << 30}}, IsMaster: true},
		{Facts: health.Facts{Name: "<vm2>", RedisUnit: "stopped"}, Redis: health.Symptom{Cause: health.Stopped}},
		{Facts: health.Facts{Name: "vm3"}},
	})}
	r.Lacks = append(r.LacksOfMachines(), "a further lack")
	page := testkit.Must(template.New("").Funcs(functions(zone{}, "")).ParseFS(files, "templates/*.part.html", "templates/nodes.html"))
	var html strings.Builder
	testkit.Check(t, page.ExecuteTemplate(&html, "main", frame{Data: nodesView{}, Snapshot: &overview.Snapshot{Reserve: r}}))
	for _, want := range []string{"3.0 GiB free", "the unit kelpie-redis is stopped", "on &lt;vm2&gt;: systemctl start kelpie-redis", "a further lack"} {
		if !strings.Contains(html.String(), want) {
			t.Errorf("%q is not in\n%s", want, html.String())
		}
	}
}
