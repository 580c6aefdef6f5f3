package hosting

import (
	"context"
	"net"
	"strconv"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/internal/instance"
)

// Aliases returns a map from Dask's class names to the names of the built-in worker classes.
func Aliases() map[string]string {
	return map[string]string{
		"Worker":                  worker.Threadpool,
		"distributed.Worker":      worker.Threadpool,
		"dask.distributed.Worker": worker.Threadpool,
		"Nanny":                   worker.Subprocess,
		"distributed.Nanny":       worker.Subprocess,
		"dask.distributed.Nanny":  worker.Subprocess,
	}
}

// EngineCapabilities describes the engine in this executable. A plugin whose engine is another build than
// gdask's runs as a layer on gdask's engine instead.
func EngineCapabilities() []string {
	return []string{
		pluginhandshake.CapabilityEngine,
		pluginhandshake.CapabilityEngineBuild + string(buildid.Self()),
		pluginhandshake.CapabilityEngineProtocol + strconv.Itoa(wire.ProtocolVersion),
	}
}

// PluginCapabilities returns the capabilities that a class has when it is served as a plugin,
// in addition to those in its description.
func PluginCapabilities(c *worker.Class) []string {
	if instance.InternalsOf(c).NeedsOwnEngine {
		return EngineCapabilities()
	}
	return append(EngineCapabilities(), pluginhandshake.CapabilityLayer)
}

// RequiresPython reports whether a class was created with [worker.PythonTasks].
func RequiresPython(c *worker.Class) bool { return instance.InternalsOf(c).RequiresPython }

// ServeLayer runs a class as a layer for the engine at the other end of conn, until that
// disconnects or ctx is done. It closes conn.
func ServeLayer(ctx context.Context, c *worker.Class, conn net.Conn) error {
	return instance.InternalsOf(c).ServeLayer(ctx, conn)
}

// SetDefaultLogger sets the logger of a class unless it was created with one. Plugin processes use
// it to forward worker logs to gdask. It must be called before the first worker starts.
func SetDefaultLogger(c *worker.Class, l hclog.Logger) { instance.InternalsOf(c).SetDefaultLogger(l) }
