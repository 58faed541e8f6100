// Calls every route of the node n1 through the types that openapi-typescript generates.
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

declare const process: { env: Record<string, string> };

const api = createClient<paths>({
  baseUrl: process.env.KELPIE_URL,
  headers: { Authorization: `Bearer ${process.env.KELPIE_TOKEN}`, Accept: "application/json" },
});

async function ok<T>(call: Promise<{ data?: T; error?: unknown; response: Response }>) {
  const { data, error, response } = await call;
  if (!response.ok) throw new Error(`${response.url}: ${response.status} ${JSON.stringify(error)}`);
  return data as NonNullable<T>;
}

function same<T>(got: T, want: NoInfer<T>) {
  if (JSON.stringify(got) !== JSON.stringify(want)) throw new Error(`got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
}

const queue = (queue: string) => ({ params: { path: { queue } } });
const job = (queue: string, id: string) => ({ params: { path: { queue, id } } });

same((await ok(api.GET("/v1/ready"))).status, "ready");

// Enqueue and read.
await ok(api.POST("/v1/queues/{queue}/jobs", { ...queue("mail"), body: { kind: "a", id: "one/1", payload: { to: 7 } } }));
const many = await ok(api.POST("/v1/jobs", {
  params: { query: { queue: "mail" } },
  body: [{ kind: "a", id: "two" }, { kind: "no kind" }, { kind: "a" }, { kind: "a" }, { kind: "b" }],
}));
if (!("jobs" in many)) throw new Error("the answer has no jobs");
same([many.stored, many.failed, many.jobs.length], [4, 1, 5]);
same(many.jobs[0].id, "two");
const one = await ok(api.GET("/v1/queues/{queue}/jobs/{id}", job("mail", "one/1")));
same(one.state, "waiting");
// @ts-expect-error: state is an enum
one.state = "asleep";
same((await ok(api.GET("/v1/jobs/{id}", { params: { path: { id: "two" } } }))).queue, "mail");
same(await ok(api.GET("/v1/queues/{queue}/jobs/{id}/payload", { ...job("mail", "one/1"), parseAs: "text" })), '{"to":7}');
same((await ok(api.GET("/v1/queues/{queue}/jobs", { params: { path: { queue: "mail" }, query: { kind: "a" } } }))).jobs.length, 4);
same((await ok(api.GET("/v1/jobs", { params: { query: { payload: "to", meta: ["a=b", "c=d"] } } }))).jobs.length, 0);

// Act on one job, and on many.
await ok(api.POST("/v1/queues/{queue}/jobs/{id}/reschedule", { ...job("mail", "two"), body: { delay: "1h" } }));
same((await ok(api.POST("/v1/queues/{queue}/jobs/{id}/cancel", job("mail", "two")))).state, "cancelled");
await ok(api.DELETE("/v1/queues/{queue}/jobs/{id}", job("mail", "one/1")));
const waiting = { params: { path: { queue: "mail", state: "waiting" } } } as const;
const count = await ok(api.POST("/v1/queues/{queue}/{state}/cancel", { ...waiting, body: { kind: "a" } }));
same("jobs" in count && count.jobs, 2);
const cancelled = await ok(api.POST("/v1/queues/{queue}/{state}/cancel", { ...waiting, body: { kind: "a", expect: 2 } }));
same([cancelled.done, cancelled.complete], [2, true]);
same((await ok(api.POST("/v1/queues/{queue}/{state}/remove", { ...waiting, body: { expect: 1 } }))).done, 1);

// Edit and copy a job, and then change both.
await ok(api.POST("/v1/queues/{queue}/jobs", { ...queue("typos"), body: { kind: "sned", id: "t", delay: "1h" } }));
await ok(api.POST("/v1/queues/{queue}/jobs/{id}/edit", { ...job("typos", "t"), body: { set_kind: "send" } }));
await ok(api.POST("/v1/queues/{queue}/jobs/{id}/copy", { ...job("typos", "t"), body: { set_priority: 9 } }));
const typos = { params: { path: { queue: "typos", state: "unfinished" } } } as const;
same((await ok(api.POST("/v1/queues/{queue}/{state}/edit", { ...typos, body: { set_kind: "a", expect: 2 } }))).done, 2);
same((await ok(api.POST("/v1/queues/{queue}/{state}/reschedule", { ...typos, body: { delay: "2h", expect: 2 } }))).done, 2);

// Work on two jobs, let them die, and retry them.
await ok(api.POST("/v1/jobs", { body: [{ queue: "pulled", kind: "a", id: "p1" }, { queue: "pulled", kind: "a" }] }));
const leases: { lease: string }[] = [];
while (leases.length < 2) {
  const jobs = await ok(api.POST("/v1/lease", { body: { queues: ["pulled"], max: 2, wait: "30s", lease: "1h" } }));
  leases.push(...jobs.map(({ lease }) => ({ lease })));
}
same((await ok(api.POST("/v1/lease/heartbeat", { body: leases }))).map((s) => s.status), ["ok", "ok"]);
await ok(api.POST("/v1/lease/output", { body: leases.map(({ lease }) => ({ lease, offset: 0, text: "Hello" })) }));
same((await ok(api.GET("/v1/queues/{queue}/jobs/{id}/output", { params: { path: { queue: "pulled", id: "p1" } } }))).text, "Hello");
await ok(api.POST("/v1/queues/{queue}/jobs/{id}/signals/{signal}", { params: { path: { queue: "pulled", id: "p1", signal: "go" } }, body: { by: "ada" } }));
same((await ok(api.POST("/v1/lease/saved", { body: { ...leases[0], number: 1, name: "page", value: 18 } }))).new, true);
same((await ok(api.POST("/v1/lease/saved", { body: leases[0] }))).saved, { go: { by: "ada" }, page: 18 });
await ok(api.POST("/v1/lease/settle", { body: leases.map((l) => ({ ...l, outcome: "dead" as const, error: "no" })) }));
same((await ok(api.GET("/v1/dead/groups"))).groups.map((g) => g.jobs), [2]);
same((await ok(api.POST("/v1/queues/{queue}/jobs/{id}/retry", job("pulled", "p1")))).state, "waiting");
const dead = { params: { path: { queue: "pulled", state: "dead" } } } as const;
same((await ok(api.POST("/v1/queues/{queue}/{state}/retry", { ...dead, body: { expect: 1 } }))).done, 1);

// Queues.
same((await ok(api.GET("/v1/queues", { params: { query: { sort: "trouble" } } }))).queues.length >= 2, true);
same((await ok(api.GET("/v1/queues/{queue}", queue("pulled")))).waiting, 2);
same((await ok(api.PATCH("/v1/queues/{queue}", { ...queue("pulled"), body: { limit: 3 } }))).limit, 3);
same((await ok(api.GET("/v1/queues/{queue}/history", queue("pulled")))).step_ms, 60_000);
same((await ok(api.GET("/v1/history", { params: { query: { range: "week" } } }))).step_ms, 3_600_000);
same((await ok(api.GET("/v1/audit"))).entries.some((e) => e.action === "retry"), true);
const last = await ok(api.POST("/v1/queues/{queue}/jobs", { ...queue("empty"), body: { kind: "a" } }));
await ok(api.DELETE("/v1/queues/{queue}/jobs/{id}", job("empty", last.id)));
await ok(api.DELETE("/v1/queues/{queue}", queue("empty")));

// Groups.
const tenant = { params: { path: { queue: "pulled", group: "tenant/17" } } };
same((await ok(api.PATCH("/v1/queues/{queue}/groups/{group}", { ...tenant, body: { rate: "5/s", paused: true } }))).rate, "5/s");
same((await ok(api.GET("/v1/queues/{queue}/groups/{group}", tenant))).state, "paused");
same((await ok(api.GET("/v1/queues/{queue}/groups", queue("pulled")))).groups.some((g) => g.group === "tenant/17"), true);

// Schedules.
const digest = { params: { path: { name: "digest" } } };
await ok(api.PUT("/v1/schedules/{name}", { ...digest, body: { cron: "@yearly", kind: "a", queue: "mail", overlap: "skip" } }));
same((await ok(api.POST("/v1/schedules/{name}/run-missed", digest))).runs, []);
const run = await ok(api.POST("/v1/schedules/{name}/run", digest));
same((await ok(api.GET("/v1/schedules/{name}", digest))).runs.some((r) => r.id === run.id), true);
same((await ok(api.POST("/v1/schedules/{name}/pause", digest))).state, "paused");
same((await ok(api.POST("/v1/schedules/{name}/resume", digest))).state, "active");
same((await ok(api.GET("/v1/schedules"))).schedules.map((s) => s.name), ["digest"]);
await ok(api.DELETE("/v1/schedules/{name}", digest));
const entry = { params: { path: { name: "dump.web1" } } };
await ok(api.PUT("/v1/schedules/{name}", { ...entry, body: { cron: "@yearly", kind: "dump", queue: "kelpie.cron.web1" } }));
await ok(api.POST("/v1/schedules/{name}/report", { ...entry, body: {} }));
await ok(api.DELETE("/v1/schedules/{name}", entry));
const shop = { params: { path: { app: "shop" } } };
const nightly = { name: "nightly", cron: "@yearly", kind: "a", queue: "mail" };
same((await ok(api.PUT("/v1/apps/{app}/schedules", { ...shop, body: { revision: "1", schedules: [nightly] } }))).added, ["nightly"]);
same((await ok(api.PUT("/v1/apps/{app}/schedules", { ...shop, body: { revision: "2", schedules: [] } }))).removed, ["nightly"]);

// Flows.
const album = { params: { path: { id: "album" } } };
const started = await ok(api.POST("/v1/flows", {
  params: { query: { id: "album" } },
  body: [
    { step: "scan", kind: "a", queue: "album", adds_to: ["resize"] },
    { step: "resize", kind: "a", queue: "album", batch: true, inputs: ["scan"] },
  ],
}));
same(started.state, "running");
const leaseStep = async () => (await ok(api.POST("/v1/lease", { body: { queues: ["album"], wait: "30s", lease: "1h" } })))[0];
const endOfAlbum = async () => (await ok(api.GET("/v1/flows/{id}", { params: { ...album.params, query: { wait: "30s" } } }))).state;
const scan = await leaseStep();
await ok(api.POST("/v1/lease/settle", { body: [{ lease: scan.lease, outcome: "completed", result: 7, add: [{ step: "resize", payload: 1 }] }] }));
const resize = await leaseStep();
same((await ok(api.POST("/v1/lease/inputs", { body: { lease: resize.lease } }))).inputs.map((i) => i.result), [7]);
await ok(api.POST("/v1/lease/settle", { body: [{ lease: resize.lease, outcome: "dead", error: "no" }] }));
same(await endOfAlbum(), "failed");
same((await ok(api.GET("/v1/flows/{id}/steps/{step}", { params: { path: { id: "album", step: "resize" } } }))).jobs[0].state, "failed");
same((await ok(api.GET("/v1/flows", { params: { query: { state: "failed" } } }))).flows.map((f) => f.id), ["album"]);
same((await ok(api.POST("/v1/flows/{id}/retry", album))).state, "running");
await ok(api.POST("/v1/flows/{id}/cancel", album));
same(await endOfAlbum(), "cancelled");
await ok(api.DELETE("/v1/flows/{id}", album));
await ok(api.POST("/v1/flows", { params: { query: { id: "broken" } }, body: [{ step: "a", kind: "fail" }] }));
same((await ok(api.GET("/v1/flows/{id}", { params: { path: { id: "broken" }, query: { wait: "30s" } } }))).state, "failed");
await ok(api.POST("/v1/flows/{id}/steps/{step}/skip", { params: { path: { id: "broken", step: "a" } } }));

// Events and nodes.
const events = (await ok(api.GET("/v1/events", { parseAs: "stream" }))).getReader();
same(new TextDecoder().decode((await events.read()).value).startsWith("retry:"), true);
await events.cancel();
same((await ok(api.GET("/v1/nodes"))).nodes.map((n) => n.name), ["n1"]);
same(typeof (await ok(api.GET("/v1/sweeper"))).alive, "boolean");
const n1 = { params: { path: { node: "n1" } } };
same((await ok(api.POST("/v1/nodes/{node}/drain", n1))).draining, true);
same((await ok(api.POST("/v1/nodes/{node}/resume", n1))).draining, false);
