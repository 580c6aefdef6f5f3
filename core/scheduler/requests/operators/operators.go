// Package operators handles monitoring and debugging requests: status, logs, profiles,
// measurements and dumps.
package operators

import (
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/data"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
)

// New sets s.Dashboard and returns the package's request handlers.
func New(s *request.Scheduler, d *data.Data, w *workers.Workers) []request.Handlers {
	sampler := newLoopSampler(loop.RunFunction)
	s.Dashboard = newDashboard(s, sampler, w)
	return []request.Handlers{
		statusHandlers, logHandlers, hardwareHandlers, memorySamplerHandlers(), dumpHandlers(d.Datasets),
		profileHandlers(sampler), taskStreamHandlers(sampler),
	}
}
