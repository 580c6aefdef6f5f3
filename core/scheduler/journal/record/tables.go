package record

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// Clients holds the registered clients, by ID. An ID that wants results but is not listed
// belongs to a dataset, a queue, a variable or fire-and-forget tasks.
var Clients = newTable[Client]("client")

// Client is a registered client.
type Client struct {
	Host       string  `msgpack:"host"`
	Process    string  `msgpack:"process,omitempty"`     // description of its program, for display
	TaskWorker string  `msgpack:"task_worker,omitempty"` // worker running the task that created it, if any
	Weight     float64 `msgpack:"weight,omitempty"`
	Go         bool    `msgpack:"go,omitempty"`
	Resumes    bool    `msgpack:"resumes,omitempty"` // it numbers its messages
	Received   int64   `msgpack:"received,omitempty"`
	Scheduler  string  `msgpack:"scheduler,omitempty"` // address of the last scheduler that it reached

	Python   string   `msgpack:"python,omitempty"`   // the wire.PythonProgram of its Python tasks
	Prepared []string `msgpack:"prepared,omitempty"` // addresses of the workers on which it has used Client.run
}

// KeyConflicts holds the keys that clients have futures for but could not submit, by client ID and key.
var KeyConflicts = newTable[KeyConflict]("key-conflict")

// KeyConflict is a key that was rejected because another environment or call held it or by an admission plugin, or a key that it depends on.
type KeyConflict struct {
	Client string   `msgpack:"client"`
	Key    wire.Key `msgpack:"key"`
	Origin wire.Key `msgpack:"origin"` // the key that was held or rejected

	Admission *wire.AdmissionError `msgpack:"admission,omitempty"`  // nil for a conflict
	OtherCall bool                 `msgpack:"other_call,omitempty"` // the holder is another call, not another environment
}

// Weights holds the weights of the programs that have tasks, by client ID. They outlast the
// clients, as fire-and-forget tasks do. The default is 1.
var Weights = newTable[float64]("weight")

// Workers holds the connected workers that will reconnect with their results, by address.
var Workers = newTable[Worker]("worker")

// Worker identifies a worker, so that its return or replacement can be recognized.
type Worker struct {
	Name  string `msgpack:"name"`
	Nanny string `msgpack:"nanny,omitempty"`
	Pid   int    `msgpack:"pid,omitempty"`
	ID    string `msgpack:"id,omitempty"` // unique to the worker's lifetime

	// Principal is the verified identity of its connection.
	Principal string `msgpack:"principal,omitempty"`

	// Python is set if the worker's class exists to run Python tasks.
	Python bool `msgpack:"python,omitempty"`

	// Switching is the Python environment that the worker was asked to switch to, if any. FormerNames
	// holds the addresses of the workers that it replaced in such switches.
	Switching   string   `msgpack:"switching,omitempty"`
	FormerNames []string `msgpack:"former_names,omitempty"`
}

// Platforms holds the platforms that programs were built for, by program ID.
var Platforms = newTable[[]string]("platforms")

// Datasets holds the published datasets, by encoded name.
var Datasets = newTable[Dataset]("dataset")

// Dataset is a published dataset.
type Dataset struct {
	Data Value      `msgpack:"data"`
	Keys []wire.Key `msgpack:"keys"`
	UID  []byte     `msgpack:"uid,omitempty"` // of the request that published it
}

// Metadata holds the assignments to the metadata tree that still have an effect, in
// order.
var Metadata = newTable[Assignment]("metadata")

// Assignment stores a value at a path in the metadata tree.
type Assignment struct {
	Path  []wire.Key `msgpack:"path"`
	Value Value      `msgpack:"value"`
}

// Key returns the assignment's key in the Metadata table.
func (a *Assignment) Key() string {
	var key []byte
	for _, k := range a.Path {
		key = append(key, k...)
	}
	return string(key)
}

// Migrations holds the state files of earlier releases that were converted, by checksum.
var Migrations = newTable[bool]("migration")

// These tables hold the plugins for workers and nannies that join later, by name.
var (
	GoWorkerPlugins     = newTable[Plugin]("go-worker-plugin")
	PythonWorkerPlugins = newTable[Plugin]("python-worker-plugin")
	GoNannyPlugins      = newTable[Plugin]("go-nanny-plugin")
	PythonNannyPlugins  = newTable[Plugin]("python-nanny-plugin")
)

// PythonEnvironmentPlugins holds the worker plugins of sent environments, by the environment's ID, a
// slash and the name. They have their own table, since earlier releases would install them everywhere.
var PythonEnvironmentPlugins = newTable[Plugin]("python-environment-plugin")

// Plugin is a worker or nanny plugin.
type Plugin struct {
	Program string `msgpack:"program,omitempty"`
	Plugin  []byte `msgpack:"plugin"`
	Python  string `msgpack:"python,omitempty"` // the version that pickled it, if known
	Client  string `msgpack:"client,omitempty"` // the client that registered it, if known
}

// SchedulerPlugins holds the requests that registered scheduler plugins, by plugin name.
var SchedulerPlugins = newTable[Value]("scheduler-plugin")

// Programs holds the accepted programs, by ID. Their executables are files next to the logs.
var Programs = newTable[Program]("program")

// Program is an accepted program.
type Program struct {
	Executables []Executable `msgpack:"executables"`
	Since       time.Time    `msgpack:"since"`
	Clients     []string     `msgpack:"clients"`

	// Environment marks a Python environment, whose executables are its manifest and then its
	// layers. Base marks the one that the cluster's workers start with.
	Environment bool `msgpack:"environment,omitempty"`
	Base        bool `msgpack:"base,omitempty"`
}

// Executable is the build of a program for one platform.
type Executable struct {
	ID   string `msgpack:"id"`
	Name string `msgpack:"name"`
	OS   string `msgpack:"os"`
	Arch string `msgpack:"arch"`
	Size int64  `msgpack:"size"`
}
