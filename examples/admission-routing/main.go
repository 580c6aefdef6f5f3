// Command gdask-plugin-admission-routing is an admission plugin that routes tasks to resources and
// workers by their prefix. Without a configuration, it accepts everything unchanged.
//
//	gdask plugin install ./examples/admission-routing
package main

import (
	"context"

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

// Admit adds the requirements of each group's route.
func (p *routing) Admit(_ context.Context, r *admission.Request) error {
	for _, g := range r.Groups {
		route := p.Routes[g.Prefix]
		for name, amount := range route.Resources {
			g.Resources[name] = max(g.Resources[name], amount)
		}

		if len(route.Workers) > 0 {
			g.Workers = route.Workers
			g.AllowOtherWorkers = false
		}
	}
	return nil
}

var class = admission.New("routing", func(p *routing) (*routing, error) { return p, nil }, admission.Version("0.1.0"))

func main() { sdk.Serve(class) }
