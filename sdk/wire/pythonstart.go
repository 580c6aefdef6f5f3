package wire

// WorkerEnforcesPythonBan is the entry in a registration's extra field with which a worker announces that it
// refuses Python code unless its scheduler allows it. A worker that was configured to start Python does not.
const WorkerEnforcesPythonBan = "gdask_enforces_python_ban"

// WorkerPythonStart is the entry in a registration's extra field that says why a worker starts
// Python. Nannies send it in register_nanny.
const WorkerPythonStart = "gdask_python_start"

// Values of WorkerPythonStart.
const (
	PythonOnDemand   = "on-demand"  // nobody asked for Python, so it starts when a client needs it
	PythonConfigured = "configured" // its runtimes or preloads need Python, or its class is written in it
	PythonDedicated  = "dedicated"  // its class exists to run Python tasks
)
