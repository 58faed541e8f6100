package main

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// producer returns the job for an event.
type producer func(event string) (queue.Request, error)

type delivery struct {
	Customer string `json:"customer"`
	Event    string `json:"event"`
}

// releases has the first release, three careless changes of its job, and for each the first step of the change that
// docs/guides/changing-jobs.md describes. Each function registers the handlers.
var releases = map[string]func(*node.Node) producer{
	"first": func(n *node.Node) producer { return plain(n, "hook.deliver") },
	"retyped": func(n *node.Node) producer {
		type changed struct {
			Customer struct {
				Name string `json:"name"`
			} `json:"customer"`
			Event string `json:"event"`
		}
		return serve(n, "hook.deliver", func(d changed) error { return deliver(d.Customer.Name, d.Event) }, func(event string) (d changed) {
			d.Customer.Name, d.Event = "ada", event
			return d
		})
	},
	"retyped-well": func(n *node.Node) producer {
		type both struct {
			Customer customer `json:"customer"`
			Event    string   `json:"event"`
		}
		return serve(n, "hook.deliver", func(d both) error { return deliver(d.Customer.Name, d.Event) },
			func(event string) both { return both{customer{"ada"}, event} })
	},
	"renamed": func(n *node.Node) producer {
		type changed struct {
			Customer string `json:"customer"`
			EventID  string `json:"event_id"`
		}
		return serve(n, "hook.deliver", func(d changed) error { return deliver(d.Customer, d.EventID) },
			func(event string) changed { return changed{"ada", event} })
	},
	"renamed-well": func(n *node.Node) producer {
		type both struct {
			Customer string `json:"customer"`
			Event    string `json:"event"`
			EventID  string `json:"event_id"`
		}
		return serve(n, "hook.deliver", func(d both) error { return deliver(d.Customer, cmp.Or(d.EventID, d.Event)) },
			func(event string) both { return both{"ada", event, event} })
	},
	"new-kind": func(n *node.Node) producer { return plain(n, "webhook.send") },
	"new-kind-well": func(n *node.Node) producer {
		plain(n, "webhook.send")
		return plain(n, "hook.deliver")
	},
}

func plain(n *node.Node, name string) producer {
	return serve(n, name, func(d delivery) error { return deliver(d.Customer, d.Event) }, func(event string) delivery { return delivery{"ada", event} })
}

func serve[In any](n *node.Node, name string, run func(In) error, input func(event string) In) producer {
	kind := queue.Define[In](name)
	node.Handle(n, kind, func(_ context.Context, j *queue.Job[In]) error { return run(j.In) })
	return func(event string) (queue.Request, error) { return kind.Request(input(event)) }
}

// customer reads a string and an object, and writes a string.
type customer struct {
	Name string `json:"name"`
}

func (c *customer) UnmarshalJSON(data []byte) error {
	type object customer
	if json.Unmarshal(data, &c.Name) == nil {
		return nil
	}
	return json.Unmarshal(data, (*object)(c))
}

func (c customer) MarshalJSON() ([]byte, error) { return json.Marshal(c.Name) }
