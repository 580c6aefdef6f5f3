// Package python provides the built-in worker classes that run tasks from Dask's Python
// clients, using the user's own interpreter and packages. The "python" class uses Go
// workers, and the "dask" class uses Dask's own.
package python

import (
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// New returns the "python" class. Its workers start their Python process before they join
// the cluster, and can also run the Go functions in reg.
func New(reg *task.Registry, transports *comm.Set) *worker.Class {
	return worker.New[struct{}](worker.Python, nil, worker.Functions(reg),
		worker.Transports(transports), worker.Version(sdk.Version), worker.PythonTasks(nil))
}
