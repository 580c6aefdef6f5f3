// Package all lists the built-in transports, worker classes and cluster managers.
package all

import (
	"fmt"

	"github.com/gdask/gdask/builtin/cluster/kubernetes"
	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/builtin/cluster/ssh"
	"github.com/gdask/gdask/builtin/cluster/subprocess"
	"github.com/gdask/gdask/builtin/comm/inproc"
	"github.com/gdask/gdask/builtin/worker/python"
	"github.com/gdask/gdask/builtin/worker/threadpool"
	"github.com/gdask/gdask/builtin/worker/wrap"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/transports"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// Transports returns a new set of the built-in transports, with tcp as the default. An
// inproc address can be dialed only through the set that listens on it.
func Transports() (*comm.Set, error) {
	return comm.NewSet(append(transports.Builtin(), inproc.New())...)
}

// Workers returns the built-in worker classes. Their workers can call the functions in reg.
func Workers(reg *task.Registry, set *comm.Set) []*worker.Class {
	return []*worker.Class{threadpool.New(reg, set), python.New(reg, set), wrap.New()}
}

// Managers returns the built-in cluster managers.
func Managers() []*clustermanager.Class {
	return []*clustermanager.Class{kubernetes.New(), slurm.New(), slurm.NewAllocation(), ssh.New(), subprocess.New()}
}

// FindClass looks up a built-in worker class, comm protocol or cluster manager by kind
// and name, for the process that will serve it. Workers connect using set.
func FindClass(kind, name string, reg *task.Registry, set *comm.Set) (sdk.Plugin, error) {
	switch kind {
	case worker.Kind:
		if name == interpreter.ClassPlugin {
			return python.RequestedClass(reg, set)
		}

		for _, c := range Workers(reg, set) {
			if c.Name() == name {
				return c, nil
			}
		}
		return nil, fmt.Errorf("this program has no built-in worker class %q", name)

	case comm.Kind:
		builtins, err := Transports() // set may depend on the process being started
		if err != nil {
			return nil, err
		}

		t, _, err := builtins.Lookup(comm.Join(name, ""))
		if err != nil || name == "inproc" {
			return nil, fmt.Errorf("this program has no built-in comm protocol %q that can run in a separate process", name)
		}
		return comm.New(name, func(*struct{}) (comm.Protocol, error) { return t, nil }, comm.Version("1.0.0")), nil

	case clustermanager.Kind:
		for _, c := range Managers() {
			if c.Name() == name {
				return c, nil
			}
		}
		return nil, fmt.Errorf("this program has no built-in cluster manager %q", name)
	}

	return nil, fmt.Errorf("this program has no built-in plugins of kind %q; supported kinds are %q, %q and %q",
		kind, worker.Kind, comm.Kind, clustermanager.Kind)
}
