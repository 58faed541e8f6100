package pull

import (
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// A pull worker can define options for each of its kinds, such as a timeout, and sends them with each request for
// jobs. The node needs them to decide which jobs the worker may prefetch. A Python worker also names the module of
// each task, so that the node does not give it the jobs of another service's function with the same name.

// Definition is what a worker defines for one kind.
type Definition struct {
	jobrun.Definition

	// Module is the last part of the name of the Python module with the task, if the kind is only the name of
	// the task's function. Two services can both have a function send, and must not run each other's jobs.
	Module string
}

// taskKey is the key of the metadata under which the Python client names the task of a job, such as "sms.send".
// Metadata passes through flows, schedules, outboxes and nodes of release 1.9, which would refuse a new field.
const taskKey = "kelpie.task"

// ModuleOf returns the module of the Python task through which a job was enqueued, or "". If the task in the
// metadata does not have the name of the job's kind, it does not count: an operator has changed the kind, or a
// handler has copied its metadata to a new job.
func ModuleOf(kind string, meta jobdata.Meta) string {
	module, name, _ := strings.Cut(meta.Get(taskKey), ".")
	if name != kind {
		return ""
	}
	return module
}

// IsOfOtherModule reports whether the job was enqueued for a function of the same name in another module.
func (d Definition) IsOfOtherModule(c *jobrun.Claim) bool {
	if d.Module == "" {
		return false
	}
	module := ModuleOf(c.Kind, c.Meta)
	return module != "" && module != d.Module
}

// appendNotAhead appends the kinds whose jobs must not wait for a slot.
func appendNotAhead(kinds []string, definitions map[string]Definition) []string {
	for kind, d := range definitions {
		if d.ForbidsPrefetch() {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}
