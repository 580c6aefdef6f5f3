package dashboard

import (
	"context"
	"net/http"
	"slices"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// errorGroup is a group of identical failures, prepared for display.
type errorGroup struct {
	status.ErrorGroup
	ClientLeft bool   // the client of the latest failure has disconnected
	Output     string // arguments of `gdask output` for the latest failure, if it belongs to a batch
}

// withClients annotates each group with the state of its client. It must be called on the loop.
func (d *Dashboard) withClients(groups []status.ErrorGroup) (all []errorGroup) {
	for i := range groups {
		last := groups[i].Latest[0]
		clientLeft := d.loop.Session().Client(last.Client) == nil && !batch.IsClient(last.Client)
		all = append(all, errorGroup{
			ErrorGroup: groups[i],
			ClientLeft: clientLeft,
			Output:     batch.OutputArguments(last),
		})
	}
	return all
}

func (d *Dashboard) exceptionsPage(ctx context.Context, _ pageRequest) (page, error) {
	var data struct {
		Groups  []errorGroup
		Erred   int
		Batches []status.Batch // those of the overview that have failed tasks
	}

	e, err := d.Errors(ctx, 0)
	if err == nil {
		err = d.loop.Read(ctx, func() {
			data.Groups = d.withClients(e.Groups)
			data.Erred = taskStatsOf(d.loop).states[state.Erred.String()]
			data.Batches = slices.DeleteFunc(d.loop.Session().BatchOverview(), func(b status.Batch) bool { return b.Failed == 0 })
		})
	}
	return page{template: "exceptions", title: "Errors", data: data}, err
}

// failedTasks returns the most recent task failures, followed by older erred tasks that
// the scheduler still knows.
func (d *Dashboard) failedTasks(ctx context.Context) (failed []state.FailedTask, err error) {
	err = d.loop.Read(ctx, func() {
		m := d.loop.Machine()
		failed = m.Failures()

		listed := make(map[wire.Key]bool, len(failed))
		for i := range failed {
			listed[failed[i].Key] = true
		}

		for _, k := range m.Erred(maxRows) {
			if len(failed) >= maxRows {
				return
			}
			if f, ok := m.ErredTask(k); ok && !listed[k] {
				failed = append(failed, f)
			}
		}
	})
	return failed, err
}

func (d *Dashboard) failedTasksJSON(ctx context.Context, _ *http.Request) (any, error) {
	failed, err := d.failedTasks(ctx)
	list := status.FailedTasks{Tasks: make([]status.FailedTask, len(failed))}
	for i := range failed {
		list.Tasks[i] = newFailedTask(&failed[i])
	}
	return list, err
}

// newFailedTask converts f for display, redacting any secrets in its error.
func newFailedTask(f *state.FailedTask) status.FailedTask {
	return status.FailedTask{
		Key:             f.Key.Short(),
		Time:            f.At,
		Client:          f.Client,
		ClientConnected: !f.ClientLeft,
		Workers:         f.Workers(),
		Forgotten:       !f.Known,
		Error:           secrets.RedactText(f.Text()),
		Traceback:       secrets.RedactText(f.TracebackText),
		Dependents:      firstKeys(f.Dependents),
	}
}
