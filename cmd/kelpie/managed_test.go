package main

import (
	"maps"
	"slices"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// What Redis Cloud and Azure Managed Redis leave out of INFO. Both run the same software.
const enterpriseLacks = `maxmemory.*|total_system_memory.*`

// services has the rules of the managed services in docs/reference/redis.md, as their documents and the reports of
// their users give them. No real service was tried. All have the eviction policy volatile-lru at first.
var services = map[string]service{
	// https://docs.aws.amazon.com/AmazonElastiCache/latest/dg/SupportedCommands.html
	"elasticache": {runsJobs: true, lacks: []string{"config", "acl setuser"}},

	// The same page, and "Lua scripts" in that guide. We do not know which fields its INFO has, so the stand-in
	// keeps very few.
	"elasticache-serverless": {
		runsJobs: true, lacks: []string{"config", "acl setuser", "acl dryrun", "memory", "wait", "slowlog", "keys"},
		infoLacks: `.*memory.*|aof_.*|rdb_.*|evicted_keys|.*clients|latest_fork_usec|db\d+`, infoHas: map[string]string{"redis_version": "7.1"},
		scriptsNeedKey: true, scriptsLack: "info", shards: announced,
	},

	// The same service as it was reported in 2024.
	"no-time-in-scripts": {scriptsNeedKey: true, scriptsLack: "time", shards: announced},

	// https://cloud.google.com/memorystore/docs/redis/product-constraints
	"memorystore": {runsJobs: true, lacks: []string{"config", "acl", "client", "cluster", "command", "object"}},

	// The page "Architecture" of Azure Managed Redis, with the OSS cluster policy
	"azure-managed": {
		runsJobs: true, aof: true, lacks: []string{"config get", "acl setuser", "wait"},
		infoLacks: enterpriseLacks, scriptsLack: "info", shards: announced,
	},

	// The same service with the Enterprise cluster policy.
	"hidden-shards": {lacks: []string{"config get", "cluster"}, infoLacks: enterpriseLacks, scriptsLack: "info", shards: hidden},

	// https://github.com/redis/docs/tree/main/content/operate/rs/references/compatibility, without clustering. The
	// service has CONFIG GET, but not for the settings that Kelpie asks for.
	"redis-cloud": {runsJobs: true, lacks: []string{"config get", "acl setuser", "wait"}, infoLacks: enterpriseLacks, scriptsLack: "info"},

	// The tiers Basic, Standard and Premium of Azure Cache for Redis have Redis 6.0.
	"azure-cache": {lacks: []string{"config", "hrandfield", "smismember", "zrandmember"}, infoHas: map[string]string{"redis_version": "6.0.14"}},
}

// TestManagedServices runs testdata/managed/NAME.txtar against a stand-in for each service, and jobs.txtar if Kelpie
// works there. The scripts have the commands of TestScripts. KELPIE_REDIS is the stand-in, STANDIN_ADDR its
// host:port, and BEHIND the Redis behind it, which a script changes in place of the service's console.
func TestManagedServices(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for _, name := range slices.Sorted(maps.Keys(services)) {
		scripts := []string{name}
		if services[name].runsJobs {
			scripts = append(scripts, "jobs")
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, script := range scripts {
				s := startStandIn(t, services[name])
				w := &world{t: t, shared: s.behind}
				params := w.params("testdata/managed/" + script + ".txtar")
				params.Setup = func(e *testscript.Env) error {
					err := w.setup(e)
					e.Setenv("KELPIE_REDIS", s.url())
					e.Setenv("STANDIN_ADDR", s.listener.Addr().String())
					e.Setenv("BEHIND", s.behind.URL())
					e.Setenv("KELPIE_GOSSIP", "off")
					e.Setenv("KELPIE_UNIT", "none-of-ours")
					return err
				}
				testscript.Run(t, params)
			}
		})
	}
}
