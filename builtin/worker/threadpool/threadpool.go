// Package threadpool provides the built-in "threadpool" worker class, the equivalent of
// Dask's Worker. It runs tasks in goroutines of the calling process.
package threadpool

import (
	"slices"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// New returns the threadpool class. Its workers can run the functions in reg, and connect
// using transports. If transports is nil, the defaults from package transports are used.
func New(reg *task.Registry, transports *comm.Set, options ...worker.ClassOption) *worker.Class {
	defaults := []worker.ClassOption{worker.Functions(reg), worker.Transports(transports), worker.Version(sdk.Version)}
	options = slices.Concat(defaults, options)
	return worker.New[struct{}](worker.Threadpool, nil, options...)
}
