package cluster

import (
	"fmt"
	"os"
	"slices"

	"github.com/gdask/gdask/plugins"
)

// RunClassEnv tells the program of `gdask run` the custom worker class of its cluster, so that
// it does not start another cluster without that class.
const RunClassEnv = "GDASK_PROGRAM_WORKER_CLASS"

// useSelectedClass gives workers without a class the custom one that gdask's configuration
// selects, which may be an audit log or a sandbox. A program reads no other keys, so this
// fails if the class has settings there.
func (o *LocalOptions) useSelectedClass() error {
	lacksClass := func(p PoolOptions) bool { return p.WorkerClass == "" }
	if o.WorkerClass != "" || (len(o.Pools) > 0 && !slices.ContainsFunc(o.Pools, lacksClass)) {
		return nil
	}

	names, loaded := o.readSelection("worker-class", "a worker class")

	const advice = "set LocalOptions.WorkerClass, " + useFileAdvice
	if loaded.IsInvalid("worker-class") {
		return fmt.Errorf("cluster: worker-class in gdask's configuration is invalid; run `gdask config check`, %s", advice)
	}

	class := JoinClasses(names)
	if !HasCustomClass(class) {
		return checkRunClass(class)
	}

	needed := []string{"worker-config", "worker-secrets", "plugins.dirs", "plugins.strict"}
	for _, name := range plugins.SplitClasses(class) {
		needed = append(needed, "plugins.worker."+name)
	}
	if i := slices.IndexFunc(needed, loaded.IsSet); i >= 0 {
		return fmt.Errorf("cluster: gdask's configuration selects worker class %s and sets %s, "+
			"which a Go program does not read; %s", class, needed[i], advice)
	}

	o.WorkerClass = class
	o.useLockFile()
	return checkRunClass(class)
}

// checkRunClass returns an error if `gdask run` started this program with another class than the selected one. The
// program cannot adopt that class, since it lacks the settings.
func checkRunClass(selected string) error {
	class := os.Getenv(RunClassEnv)
	if class == "" || class == WorkerClass(selected) {
		return nil
	}

	return fmt.Errorf("cluster: this program starts its own cluster, whose tasks would not run under %s, the worker class of `gdask run`; "+
		"call gdask.NewClient without a cluster, or set LocalOptions.WorkerClass (to worker.Subprocess for the default)", class)
}
