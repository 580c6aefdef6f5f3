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

// Requests is the set of scheduler requests that the dashboard uses. All other data is
// read directly from the scheduler's loop.
type Requests interface {
	// Identity describes the scheduler and its workers. It is called on the loop, and its
	// result off the loop.
	Identity() func() message.OrderedMap

	// Pools returns the worker pools managed by the cluster. It must not be called on the loop.
	Pools() []scaling.Pool

	// TaskRuns returns the task runs completed since the given time, oldest first.
	// Recording starts with the first call.
	TaskRuns(ctx context.Context, since time.Time) ([]state.FinishedRun, error)

	// Profile returns a sampling profile of the workers or the scheduler.
	Profile(ctx context.Context, q ProfileQuery) (*profile.Tree, error)

	// WorkerLog fetches a worker's most recent log lines, newest first. If there is no
	// such worker, known is false.
	WorkerLog(ctx context.Context, address string) (lines []LogLine, known bool, err error)

	// WorkerOutput fetches what a worker's processes printed, newest first, if its nanny has it.
	WorkerOutput(ctx context.Context, address string) []LogLine

	// WorkerPage fetches the page provided by a worker's class.
	WorkerPage(ctx context.Context, address string) (html string, err error)

	// CallStacks fetches call stacks from the workers that are running the given tasks or
	// their dependencies.
	CallStacks(ctx context.Context, keys []wire.Key) ([]CallStack, error)

	// Programs returns the client programs available to workers, newest first.
	Programs(ctx context.Context) ([]delivery.Info, error)

	// RemoveProgram removes the program with the given ID, ID prefix or name.
	RemoveProgram(name string) (delivery.Info, error)

	// RetireWorkers retires the workers with the given addresses or, if n > 0, n workers
	// chosen by the scheduler. It returns a JSON-encodable response once their results
	// are safe. The history attributes the change to the peer of the connection by.
	RetireWorkers(ctx context.Context, by net.Conn, n int, addresses []string) (any, error)
}

// ProfileQuery selects profile samples. The zero value selects all tasks on all workers.
type ProfileQuery struct {
	Scheduler bool      // profile the scheduler instead of tasks
	Worker    string    // only the worker with this address
	Prefix    string    // only tasks with this prefix
	Start     time.Time // ignore earlier samples
}

// LogLine is a single log line. Level is a Python level name such as "INFO" or "WARNING".
type LogLine struct{ Level, Text string }

// CallStack holds the stack traces of a running task, one per goroutine or thread.
type CallStack struct {
	Worker, Key string
	Texts       []string
}
