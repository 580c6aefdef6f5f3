package batches

import (
	"cmp"
	"errors"
	"maps"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/wire"
)

// admit asks the admission plugins about a batch, and applies their changes to o.
func admit(c *request.Call, d batch.Admission, o *batch.Options) error {
	g := &admission.Group{Prefix: d.Prefix(), Steps: []string{d.Prefix()}, Runtime: d.Runtime, Count: d.Tasks}
	g.Priority = o.Priority
	g.Resources = resourcesOf(o)
	g.Workers = o.Workers
	g.AllowOtherWorkers = o.AllowOtherWorkers
	g.Retries = o.Retries
	g.TimeLimit = o.TimeLimit

	r := &admission.Request{Kind: admission.Batch, Operation: c.Operation, Groups: []*admission.Group{g}, Count: d.Tasks, Name: d.Name}
	if d.Runtime == command.Runtime {
		r.Command = commandOf(d.Spec)
	}

	outcome, err := c.Admit(r)
	o.Lineage = c.Lineage(r)
	if rejection, ok := errors.AsType[*admission.Error](err); ok {
		c.Loop.Push(state.RejectBatch{Names: []string{d.Name, g.Prefix}, Error: rejection})
	}
	if err != nil || outcome.Notes[0] == "" {
		return err
	}

	g = outcome.Groups[0]
	o.Priority = g.Priority
	setResources(o, g.Resources)
	o.Workers = g.Workers
	o.AllowOtherWorkers = g.AllowOtherWorkers
	o.Retries = g.Retries
	o.TimeLimit = g.TimeLimit
	o.AdmissionNote = outcome.Notes[0]
	return nil
}

// admitSubmit is like admit, but does not ask again about a request that has taken effect.
func admitSubmit(c *request.Call, r *batch.SubmitRequest, tasks int) (isRepeated bool, err error) {
	if !c.Loop.Admitter().IsActive() {
		return false, nil
	}

	isRepeated, err = request.Query(c, func(l *loop.Loop) bool { return machine(l).HasID(r.ID) })
	if err != nil || isRepeated {
		return isRepeated, err
	}

	d := batch.Admission{Name: r.Name, Label: r.Label, Runtime: r.Runtime, Spec: r.Spec, Tasks: tasks}
	return false, admit(c, d, &r.Options)
}

// admitRetry asks about a retry, which can change the batch's command and options. It sets r.Options.
func admitRetry(c *request.Call, r *batch.RetryRequest) error {
	if !c.Loop.Admitter().IsActive() {
		return nil
	}

	d, err := query(c, func(l *loop.Loop) (batch.Admission, error) { return machine(l).Admission(r.Batch) })
	if err != nil {
		return err
	}

	if r.Definition != nil {
		d.Spec = r.Definition.Spec
	}
	r.Options = cmp.Or(r.Options, &d.Options)
	return admit(c, d, r.Options)
}

// resourcesOf returns a batch's needs in the form that a graph's tasks have.
func resourcesOf(o *batch.Options) map[string]float64 {
	resources := map[string]float64{}
	maps.Copy(resources, o.Resources)
	if o.Threads > 1 {
		resources[wire.ThreadsResource] = float64(o.Threads)
	}
	if o.Memory > 0 {
		resources[wire.MemoryResource] = float64(o.Memory)
	}
	return resources
}

// setResources undoes resourcesOf.
func setResources(o *batch.Options, resources map[string]float64) {
	if threads := int(resources[wire.ThreadsResource]); threads > 1 || o.Threads > 1 {
		o.Threads = threads
	}
	o.Memory = int64(resources[wire.MemoryResource])

	o.Resources = maps.Clone(resources)
	delete(o.Resources, wire.ThreadsResource)
	delete(o.Resources, wire.MemoryResource)
}

// commandOf returns the arguments in the spec that workers will run. The request's Command is only for display.
func commandOf(spec []byte) []string {
	fields, _ := message.SplitMap(wire.Opaque{Raw: spec}) // a worker fails a spec without arguments
	arguments, err := message.Elements(fields["args"])
	if err != nil {
		return []string{"{}"} // they come from the items
	}

	words := make([]string, len(arguments))
	for i, argument := range arguments {
		pattern, isTemplate := placeholder.Pattern(argument.Raw)
		if !isTemplate {
			pattern = message.Text(argument)
		}
		words[i] = pattern
	}
	return words
}
