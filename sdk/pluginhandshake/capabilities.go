package pluginhandshake

// Capabilities in the description of a worker class. The SDK adds those that apply.
const (
	// CapabilityLayer marks a class that can run as a layer on another process's engine.
	CapabilityLayer = "layer"

	// CapabilityEngine marks a class whose own engine can run other classes as layers.
	CapabilityEngine = "engine"

	// CapabilityEngineBuild is followed by the build of gdask that the class's own engine comes from.
	CapabilityEngineBuild = "engine-build-"

	// CapabilityEngineProtocol is followed by that engine's wire.ProtocolVersion. Engines of version 1 lack it.
	CapabilityEngineProtocol = "engine-protocol-"

	// CapabilityPythonNanny marks a class whose workers run Python tasks without isolating them, so
	// that their nannies may run Python plugins too.
	CapabilityPythonNanny = "python-nanny"

	// CapabilityPythonTasks marks a class that was created with worker.PythonTasks.
	CapabilityPythonTasks = "python-tasks"
)
