package dashboard

import (
	"context"
	"strings"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// taskListPage is the template data for the task list that task counts link to.
type taskListPage struct {
	Filter    state.TaskFilter
	Count     int
	InBatches int // further tasks that match, but that only their batches know
	Rows      []taskRow
	Explain   []string // explanation for the first task
}

type taskRow struct {
	Key, State string
	Workers    []status.Part
	Bytes      int64 // -1 if there is no result
}

// maxTaskRows is the maximum number of tasks in a list.
const maxTaskRows = 200

func (d *Dashboard) taskListPage(ctx context.Context, r pageRequest) (page, error) {
	data := taskListPage{Filter: state.TaskFilter{
		Prefix: r.query.Get("kind"),
		State:  r.query.Get("state"),
		Worker: r.query.Get("worker"),
	}}

	title := []string{"Tasks"}
	err := d.loop.Read(ctx, func() {
		var keys []wire.Key
		keys, data.Count = d.loop.Machine().FindTasks(data.Filter, maxTaskRows)
		if data.Filter.Worker == "" {
			data.InBatches = max(taskStatsOf(d.loop).count(data.Filter)-data.Count, 0)
		}

		for _, k := range keys {
			data.Rows = append(data.Rows, d.taskRow(k))
		}

		if len(keys) > 0 && data.Rows[0].Bytes < 0 {
			data.Explain = d.loop.Machine().Explain(keys[0])
		}

		filters := [][2]string{
			{"with prefix", data.Filter.Prefix},
			{"in state", data.Filter.State},
			{"on worker", d.workerPart(data.Filter.Worker).Text},
		}
		for _, part := range filters {
			if part[1] != "" {
				title = append(title, part[:]...)
			}
		}
	})
	return page{template: "tasklist", title: strings.Join(title, " "), data: data}, err
}

func (d *Dashboard) taskRow(k wire.Key) taskRow {
	t, _ := d.loop.Machine().TaskSummary(k)
	row := taskRow{Key: k.Short(), State: t.State.String(), Bytes: -1}
	if t.State == state.Memory {
		row.Bytes = max(t.Nbytes, 0)
	}
	if t.ProcessingOn != "" {
		t.WhoHas = []string{t.ProcessingOn}
	}

	const maxHolders = 5
	for _, address := range t.WhoHas[:min(len(t.WhoHas), maxHolders)] {
		row.Workers = append(row.Workers, d.workerPart(address))
	}
	return row
}

// workerPart returns a link to a worker, labeled with its name if that is still known. It
// must be called on the loop.
func (d *Dashboard) workerPart(address string) status.Part {
	if w := d.loop.Session().Worker(address); w != nil {
		return status.WorkerPart(w.Name, address)
	}
	return status.WorkerPart(address, address)
}
