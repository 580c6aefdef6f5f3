package status

// Types of events about Python processes and their environments.
const (
	EnvironmentSent EventType = "environment-sent" // the scheduler accepted a new environment
	WorkerSwitching EventType = "worker-switching" // a worker was asked to switch to another environment
	PythonStarting  EventType = "python-starting"  // a worker's Python tasks wait until PythonStarted
	PythonStarted   EventType = "python-started"
)
