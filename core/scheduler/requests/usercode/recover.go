package usercode

import (
	"context"
	"fmt"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// recordPlugin adds the request that registered a scheduler plugin to the journal, so that
// the next scheduler can replay it.
func recordPlugin(c *request.Call) error {
	fields, err := wire.MapOf(c.Msg)
	if err != nil {
		return err
	}
	name, table := c.Text("name"), record.SchedulerPlugins
	return c.Record(table.Delete(name), table.Put(name, record.ValueOf(message.Clone(fields)))) // deleting it first moves it to the end
}

// Recover registers the previous scheduler's plugins. Python plugins are registered in
// the background, since their process is slow to start. Failures are reported as losses.
func (u *Code) Recover(ctx context.Context, s *record.State) {
	var python []*request.Call
	for _, p := range record.SchedulerPlugins.All(s) {
		c := u.NewCall(ctx)
		c.Msg = &wire.UnknownMsg{Name: "register_scheduler_plugin", Map: p.Value.Opaque()}
		if err := c.Parse(c.Msg); err != nil {
			u.reportLost(p.Key, err)
		} else if c.Has(hook.PluginField) {
			u.startAgain(c) //nolint:contextcheck // the call carries ctx
		} else {
			c.Ctx = u.Lifetime
			python = append(python, c)
		}
	}
	if len(python) > 0 {
		u.Background.Go(func() { //nolint:contextcheck // the calls carry the scheduler's context
			for _, c := range python {
				u.startAgain(c)
			}
		})
	}
}

func (u *Code) startAgain(c *request.Call) {
	if _, err := u.startSchedulerPlugin(c); err != nil && u.Lifetime.Err() == nil {
		u.reportLost(c.Text("name"), err)
	}
}

func (u *Code) reportLost(plugin string, err error) {
	u.Loop.Post(func() {
		u.Loop.Record(record.SchedulerPlugins.Delete(plugin))
		u.Loop.ReportLoss(fmt.Sprintf("failed to restore scheduler plugin %s after the restart: %v; register it again", plugin, err))
	})
}
