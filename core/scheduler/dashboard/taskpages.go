package dashboard

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// taskPage is the template data for a task's detail page.
type taskPage struct {
	Key, Kind                  string
	Explain                    []string
	Facts                      []fact // empty if the task was forgotten
	Workers                    []status.Part
	MoreWorkers                int // the number of workers that are not listed
	NDependencies, NDependents int
	Dependencies, Dependents   []string // truncated to the first keys
	Text, Traceback            string   // set if the task failed
	Blame                      string   // dependency that caused the failure; empty if the task itself failed
	Runs                       []taskRun
	Attempts                   []status.Attempt // failed attempts
	Story                      []state.Transition
}

// taskRun is one run of a task, with the duration of each phase in seconds.
type taskRun struct {
	Start                   float64
	Worker                  status.Part
	Compute, Transfer, Disk float64
	Failed                  bool
}

func (d *Dashboard) taskPage(ctx context.Context, r pageRequest) (page, error) {
	key, err := d.loop.FindKey(ctx, r.name)
	if err != nil {
		return page{}, err
	}

	data := taskPage{Key: key.Short()}
	var runs []history.StreamRun
	var groups []status.ErrorGroup
	err = d.loop.Read(ctx, func() {
		d.readTask(&data, key)
		runs, _ = d.loop.Machine().History().Stream(0, history.StreamLength)
		groups = d.loop.Machine().History().Errors(time.Time{})
	})
	data.addHistory(runs, redactErrors(groups))

	if err == nil && data.Kind == "" {
		err = taskNotFound(data.Key)
	}
	return page{template: "task", title: "Task " + data.Key, data: data}, err
}

// readTask fills in the scheduler's record of a task or of its failure.
func (d *Dashboard) readTask(data *taskPage, key wire.Key) {
	m := d.loop.Machine()
	var workers []string
	if t, known := m.Task(key); known {
		data.setTask(&t)
		if name := m.BatchOf(key); name != "" { // it has neither a result nor retries of its own
			data.Facts = []fact{
				{"State", t.State.String()},
				{"Batch", name},
				{"Runtime", t.Runtime},
				{"Worker deaths while running", fmt.Sprint(t.Suspicious)},
			}
		}

		workers = t.WhoHas
		if t.ProcessingOn != "" {
			workers = append([]string{t.ProcessingOn}, workers...)
		}
	} else if f, failed := m.Failure(key); failed {
		workers = f.Workers()
		data.Text = f.Text()
		data.Traceback = f.TracebackText
		if f.Key != key {
			data.Blame = f.Key.Short()
		}
	} else if !strings.Contains(data.Key, "#") || d.loop.Session().ExplainBatch(key) == nil {
		// The task is unknown even to the batches, which remember all of their tasks.
		return
	}

	data.MoreWorkers = max(len(workers)-maxListedWorkers, 0)
	for _, address := range workers[:len(workers)-data.MoreWorkers] {
		link := d.workerPart(address)
		if link.Text != address {
			link.Text += " at " + address
		}
		data.Workers = append(data.Workers, link)
	}

	data.Kind = history.PrefixName(key.Prefix())
	data.Explain = d.loop.Session().Explain(key)
	data.Story = m.Story(key)
}

// addHistory fills in the task's history, which is available even after the task is forgotten.
func (p *taskPage) addHistory(runs []history.StreamRun, groups []status.ErrorGroup) {
	length := func(phase [2]float64) float64 { return phase[1] - phase[0] }
	for i := range runs {
		if r := &runs[i]; r.Key != "" && r.Key.Short() == p.Key {
			p.Kind = r.Prefix
			p.Runs = append(p.Runs, taskRun{
				Start:    r.Compute[0],
				Worker:   status.WorkerPart(r.Worker, r.Address),
				Compute:  length(r.Compute),
				Transfer: length(r.Transfer),
				Disk:     length(r.Disk),
				Failed:   r.Failed,
			})
		}
	}

	for i := range groups {
		for _, a := range groups[i].Latest {
			if a.Key == p.Key {
				p.Kind = groups[i].Kind
				p.Attempts = append(p.Attempts, a)
			}
		}
	}

	if p.Explain == nil {
		p.Explain = []string{p.Key + " completed and was forgotten: no client holds a future for it"}
	}
}

func taskNotFound(name string) error { return &notFoundError{"no task " + name} }

func (p *taskPage) setTask(t *state.TaskInfo) {
	p.NDependencies = len(t.Dependencies)
	p.NDependents = len(t.Dependents)
	p.Dependencies = firstKeys(t.Dependencies)
	p.Dependents = firstKeys(t.Dependents)
	p.Text = t.ExceptionText
	p.Traceback = t.TracebackText

	if t.State == state.Erred && t.Blame != t.Key {
		p.Blame = t.Blame.Short()
	}

	size := ""
	if t.State == state.Memory {
		size = digits.Bytes(t.Nbytes)
	}

	allowed := strings.Join(t.Workers, ", ")
	if allowed == "" {
		allowed = "all"
	}

	p.Facts = []fact{
		{"State", t.State.String()},
		{"Group", textutil.ShortenName(t.Group, history.MaxName)},
		{"Runtime", t.Runtime},
		{"Program", t.Program},
		{"Result type", t.Typename},
		{"Result size", size},
		{"Priority (lower runs first)", formatPriority(t.Priority)},
		{"Last run ID", fmt.Sprint(t.RunID)},
		{"Retries left", fmt.Sprint(t.Retries)},
		{"Worker deaths while running", fmt.Sprint(t.Suspicious)},
		{"Wanted by", strings.Join(t.WhoWants, ", ")},
		{"Allowed workers", allowed},
	}
}

func (d *Dashboard) taskStackPage(ctx context.Context, r pageRequest) (page, error) {
	key, err := d.loop.FindKey(ctx, r.name)
	if err != nil {
		return page{}, err
	}

	known := false
	err = d.loop.Read(ctx, func() { _, known = d.loop.Machine().State(key) })
	if err == nil && !known {
		err = taskNotFound(key.Short())
	}
	if err != nil {
		return page{}, err
	}
	return d.stacksPage(ctx, "Call stack of "+key.Short(), []wire.Key{key})
}
