package process

import (
	"slices"
	"strings"
)

// Environment variables that tell a process its role and how it was started. A single
// executable can take any role in a cluster; core/cluster/roles.go lists them.
// [Environment] and [FullEnvironment] never pass these variables on. Some are also
// defined under separate names in the contracts.
const (
	// PluginEnv holds the plugin kind that the process should run as, such as "worker".
	// It stays set after startup.
	PluginEnv = "GDASK_PLUGIN"

	// PluginNameEnv holds the name of the class to serve when a program is re-executed as
	// a plugin.
	PluginNameEnv = "GDASK_PLUGIN_NAME"

	// RunDirEnv holds the private directory of a plugin process.
	RunDirEnv = "GDASK_RUN_DIR"

	// ProgramSocketEnv holds the socket path of the worker that a program host runs
	// functions for.
	ProgramSocketEnv = "GDASK_PROGRAM_SOCKET"

	// ProgramTokenEnv holds the token that the program host presents to that worker.
	ProgramTokenEnv = "GDASK_PROGRAM_TOKEN"

	// JobOptionsEnv holds a job's options as JSON. They may contain secrets.
	JobOptionsEnv = "GDASK_JOB_OPTIONS"

	// JobWorkerEnv holds the name of the job's worker.
	JobWorkerEnv = "GDASK_JOB_WORKER"

	// JobShareEnv is set by a cluster manager whose jobs divide a machine. The first of three gets 0/3.
	JobShareEnv = "GDASK_JOB_SHARE"

	// JobVariablePrefix starts the name of a variable whose value is NAME=VALUE, which the job then sets. Some shells drop
	// variables with unusual names, such as exported Bash functions, so those are passed to the job in this form.
	JobVariablePrefix = "GDASK_JOB_VARIABLE_"

	// LifelineEnv holds the number of a file descriptor that reaches EOF when the parent
	// exits. See package lifeline.
	LifelineEnv = "GDASK_LIFELINE"

	// DescendantEnv holds an ID shared by a process and all of its descendants, in any
	// session. It is used to find them after the process exits.
	DescendantEnv = "GDASK_DESCENDANT_OF"

	// ExecFDEnv holds the number of the file descriptor that the process was executed
	// from. It is empty if the process was executed by path. See [CloseExecutable].
	ExecFDEnv = "GDASK_EXEC_FD"
)

// NannyDirectoryEnv holds the private directory of a worker's nanny. The worker's Python
// process inherits it; see sdk/python/gdask_worker/changes.py.
const NannyDirectoryEnv = "GDASK_NANNY_DIRECTORY"

// isStartVariable reports whether name is specific to the startup of one process and must
// not be inherited by its children.
func isStartVariable(name string) bool {
	names := []string{
		"GDASK_TOKEN", // components receive the cluster token through their options
		PluginEnv, PluginNameEnv, RunDirEnv, ProgramSocketEnv, ProgramTokenEnv, JobOptionsEnv, JobWorkerEnv, JobShareEnv,
		LifelineEnv, DescendantEnv, ExecFDEnv,
	}
	return strings.HasPrefix(name, "PLUGIN_") || slices.Contains(names, name)
}
