// Package dashboard serves the scheduler's pages, JSON for programs, and metrics for Prometheus. It also makes the performance report.
//
// Pages that follow the work are drawn by the script in the folder ui, from one snapshot a second. Pages about one task, worker or
// kind of task are templates in the folder web.
package dashboard

import (
	"context"
	"net"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/wire"
)

// Requests are the requests to the scheduler whose answers the pages show. Everything
// else is read from the scheduler's loop.
type Requests interface {
	// Identity describes the scheduler and its workers. It is called on the loop.
	Identity() message.OrderedMap
	// Pools returns the groups of workers that the cluster starts by itself. It must not be called on the loop.
	Pools() []scaling.Pool
	// TaskRuns returns the runs of tasks that ended since a time, oldest first.
	// Recording starts with the first call.
	TaskRuns(ctx context.Context, since time.Time) ([]state.FinishedRun, error)
	// Profile returns in which functions workers or the scheduler have spent their time.
	Profile(ctx context.Context, q ProfileQuery) (*profile.Tree, error)
	// WorkerLog asks a worker for its latest log lines, newest first. known is false
	// when there is no such worker.
	WorkerLog(ctx context.Context, address string) (lines []LogLine, known bool, err error)
	// WorkerPage asks a worker for the page of its class.
	WorkerPage(ctx context.Context, address string) (html string, err error)
	// CallStacks asks the workers that run these tasks, or tasks that these wait for,
	// what they execute.
	CallStacks(ctx context.Context, keys []wire.Key) ([]CallStack, error)
	// Programs returns the programs of clients that workers may run, the newest first.
	Programs(ctx context.Context) ([]delivery.Info, error)
	// RemoveProgram removes one that is named by its ID, the beginning of that, or its name.
	RemoveProgram(name string) (delivery.Info, error)
	// RetireWorkers retires workers with these addresses, or n workers of the
	// scheduler's choice when n is above 0. It returns once their results are safe, with
	// an answer that encoding/json can write. The history names the peer of the connection as who has asked.
	RetireWorkers(ctx context.Context, by net.Conn, n int, addresses []string) (any, error)
}

// ProfileQuery selects samples of a profile. The zero value stands for all tasks on all workers.
type ProfileQuery struct {
	Scheduler bool      // what the scheduler does, in place of tasks
	Worker    string    // address of the only one that is meant
	Prefix    string    // of the keys of the tasks
	Start     time.Time // samples before this do not count
}

// LogLine is one line of a log. Level is "INFO", "WARNING" or another of Python's.
type LogLine struct{ Level, Text string }

// CallStack is what a worker executes for one task: one text for each goroutine or
// thread.
type CallStack struct {
	Worker, Key string
	Texts       []string
}
