// Command gdask-plugin-admission-quota is an admission plugin that requires worker classes and limits
// priorities. Without a configuration, it accepts everything unchanged.
//
//	gdask plugin install ./examples/admission-quota
package main

import (
	"context"
	"slices"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/admission"
)

type quota struct {
	WorkerClasses []string           `json:"worker-classes" doc:"classes that every worker must have"`
	MaxPriority   *float64           `json:"max-priority" doc:"highest priority of other senders; by default, no limit"`
	Certificates  map[string]float64 `json:"certificates" doc:"highest priority, by the common name of the sender's certificate"`
	Users         map[string]float64 `json:"users" doc:"highest priority, by account on the scheduler's machine"`
}

// Admit rejects a worker that lacks a class, and lowers priorities to the sender's limit, also in graphs that their tasks submit.
func (q *quota) Admit(_ context.Context, r *admission.Request) error {
	for _, class := range q.WorkerClasses {
		if r.Worker != nil && !slices.Contains(r.Worker.Classes, class) {
			return admission.Reject("every worker must run the class %s; add it to --worker-class", class)
		}
	}

	if limit, ok := q.limit(r.OriginalSender().Authenticated); ok {
		for _, g := range r.Groups {
			g.Priority = min(g.Priority, limit)
		}
	}
	return nil
}

// limit returns the sender's highest priority. It ignores what the sender claims, which anyone can forge.
func (q *quota) limit(sender admission.Authenticated) (float64, bool) {
	if limit, ok := q.Certificates[sender.Certificate]; ok && sender.Certificate != "" {
		return limit, true
	}
	if limit, ok := q.Users[sender.User]; ok && sender.User != "" {
		return limit, true
	}
	if q.MaxPriority != nil {
		return *q.MaxPriority, true
	}
	return 0, false
}

var class = admission.New("quota", func(q *quota) (*quota, error) { return q, nil }, admission.Version("0.1.0"))

func main() { sdk.Serve(class) }
