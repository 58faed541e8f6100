package kubernetes

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

const top = "../../"

type manifest struct {
	service core.Service
	nodes   apps.StatefulSet
	budget  policy.PodDisruptionBudget
	workers apps.Deployment
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// block returns the first block of code below a heading of the page.
func block(t *testing.T, heading string) string {
	page, err := os.ReadFile(top + "docs/production/containers.md")
	check(t, err)
	m := regexp.MustCompile("(?s)# " + heading + "\n.*?```\\w+(\n.*?)```").FindSubmatch(page)
	if m == nil {
		t.Fatalf("the page has no code below the heading %q", heading)
	}
	return string(m[1])
}

// decode refuses unknown and repeated fields and wrong types, as the API server does.
func decode(text string) (m manifest, err error) {
	missing := map[meta.TypeMeta]any{
		{APIVersion: "v1", Kind: "Service"}:                    &m.service,
		{APIVersion: "apps/v1", Kind: "StatefulSet"}:           &m.nodes,
		{APIVersion: "policy/v1", Kind: "PodDisruptionBudget"}: &m.budget,
		{APIVersion: "apps/v1", Kind: "Deployment"}:            &m.workers,
	}
	for document := range strings.SplitSeq(text, "\n---\n") {
		data, err := yaml.YAMLToJSONStrict([]byte(document))
		if err != nil {
			return m, err
		}
		var kind meta.TypeMeta
		if err := json.UnmarshalCaseSensitivePreserveInts(data, &kind); err != nil || missing[kind] == nil {
			return m, fmt.Errorf("unexpected object %v (%v)", kind, err)
		}
		if faults, err := json.UnmarshalStrict(data, missing[kind]); err != nil || len(faults) > 0 {
			return m, fmt.Errorf("%s: %v %v", kind.Kind, faults, err)
		}
		delete(missing, kind)
	}
	if len(missing) > 0 {
		return m, fmt.Errorf("%d objects are missing", len(missing))
	}
	return m, nil
}

func read(t *testing.T) manifest {
	m, err := decode(block(t, "The manifest"))
	check(t, err)
	return m
}

// variable returns the value that the pod's container gives to a variable.
func variable(pod core.PodSpec, name string) string {
	for _, v := range pod.Containers[0].Env {
		if v.Name == name {
			return v.Value
		}
	}
	return ""
}

func TestMistakesAgainstTheSchemaAreFound(t *testing.T) {
	for right, wrong := range map[string]string{
		"terminationGracePeriodSeconds": "terminationGracePeriod",
		"livenessProbe":                 "livenessprobe",
		"replicas: 3":                   "replicas: three",
		"policy/v1":                     "policy/v1beta1",
	} {
		if _, err := decode(strings.Replace(block(t, "The manifest"), right, wrong, 1)); err == nil {
			t.Errorf("%q was accepted in place of %q", wrong, right)
		}
	}
}

func TestEachSelectorFindsOnlyItsPods(t *testing.T) {
	m := read(t)
	nodes, workers := labels.Set(m.nodes.Spec.Template.Labels), labels.Set(m.workers.Spec.Template.Labels)
	for name, tt := range map[string]struct{ selector, own, other labels.Set }{
		"service": {m.service.Spec.Selector, nodes, workers},
		"nodes":   {m.nodes.Spec.Selector.MatchLabels, nodes, workers},
		"budget":  {m.budget.Spec.Selector.MatchLabels, nodes, workers},
		"workers": {m.workers.Spec.Selector.MatchLabels, workers, nodes},
	} {
		if s := tt.selector.AsSelector(); !s.Matches(tt.own) || s.Matches(tt.other) {
			t.Errorf("%s: the selector %v must find %v, and not %v", name, s, tt.own, tt.other)
		}
	}
}

// A worker stops its jobs if no node answers for a lease. No node is ready while Redis is away.
func TestWorkersReachEachNodeEvenIfItIsNotReady(t *testing.T) {
	m := read(t)
	if s := m.service.Spec; s.ClusterIP != core.ClusterIPNone || !s.PublishNotReadyAddresses || m.nodes.Spec.ServiceName != m.service.Name {
		t.Error("the nodes need a headless service that publishes all addresses")
	}
	var want []string
	for i := range *m.nodes.Spec.Replicas {
		want = append(want, fmt.Sprintf("http://%s-%d.%s%s", m.nodes.Name, i, m.service.Name, variable(m.nodes.Spec.Template.Spec, "KELPIE_HTTP")))
	}
	if got := variable(m.workers.Spec.Template.Spec, "KELPIE_API"); got != strings.Join(want, ",") {
		t.Errorf("KELPIE_API is %s, want %v", got, want)
	}
}

// The margins are those of docs/production/containers.md and docs/production/production.md.
func TestTheGracePeriodsExceedTheStopTimes(t *testing.T) {
	m := read(t)
	node, worker := m.nodes.Spec.Template.Spec, m.workers.Spec.Template.Spec
	command := worker.Containers[0].Command
	for name, tt := range map[string]struct {
		pod      core.PodSpec
		stopTime string
		margin   time.Duration
	}{
		"node":   {node, variable(node, "KELPIE_DRAIN_TIMEOUT"), 15 * time.Second},
		"worker": {worker, command[slices.Index(command, "--grace")+1] + "s", 20 * time.Second},
	} {
		stopTime, err := time.ParseDuration(tt.stopTime)
		check(t, err)
		if got := time.Duration(*tt.pod.TerminationGracePeriodSeconds) * time.Second; got < stopTime+tt.margin {
			t.Errorf("%s: it is killed after %v, and may need %v", name, got, stopTime+tt.margin)
		}
	}
}
