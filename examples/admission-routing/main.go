// Command gdask-plugin-admission-routing is an admission plugin that routes tasks to resources and
// workers by their prefix. Without a configuration, it accepts everything unchanged.
//
//	gdask plugin install ./examples/admission-routing
package main

import (
	"context"
	"slices"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/admission"
)

type routing struct {
	Routes map[string]route `json:"routes" doc:"requirements by task prefix, which is usually the function's name"`
}

type route struct {
	Resources map[string]float64 `json:"resources" doc:"resources that each task needs, unless it asks for more"`
	Workers   []string           `json:"workers" doc:"the only workers that may run the tasks, replacing the user's choice"`
}

// Admit adds the requirements of the route of each step. Dask often fuses several steps into one task.
func (p *routing) Admit(_ context.Context, r *admission.Request) error {
	for _, g := range r.Groups {
		var allowed []string // by the routes of all steps so far
		for _, step := range g.Steps {
			route := p.Routes[step]
			for name, amount := range route.Resources {
				g.Resources[name] = max(g.Resources[name], amount)
			}
			if len(route.Workers) == 0 {
				continue
			}

			isExcluded := func(worker string) bool { return allowed != nil && !slices.Contains(allowed, worker) }
			allowed = slices.DeleteFunc(slices.Clone(route.Workers), isExcluded)
			if len(allowed) == 0 {
				return admission.Reject("Dask has fused the steps %q, which no one worker may run; call persist between them", g.Steps)
			}

			g.Workers = allowed
			g.AllowOtherWorkers = false
		}
	}
	return nil
}

var class = admission.New("routing", func(p *routing) (*routing, error) { return p, nil }, admission.Version("0.1.0"))

func main() { sdk.Serve(class) }
