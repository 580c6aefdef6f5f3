package engine

import (
	"os"
	"strings"

	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A client requests log forwarding by installing a plugin named forwardPlugin followed by
// a logger name, or by <root> for all loggers. Log lines are then published to the topic
// forwardTopic followed by the plugin name. The Python client uses the same names.
const (
	forwardPlugin = "forward-logging-"
	forwardTopic  = "forwarded-log-record-"
	rootLogger    = "<root>"
)

// forwardLogs turns log forwarding on or off for a plugin. It returns false if plugin is
// not a log forwarding plugin.
func (p *plugins) forwardLogs(plugin string, on bool) bool {
	if !strings.HasPrefix(plugin, forwardPlugin) {
		return false
	}

	if on {
		p.logForwarders.Store(plugin, nil)
	} else {
		p.logForwarders.Delete(plugin)
	}
	return true
}

// forwardAssignedLogs enables log forwarding for the plugins that the scheduler assigned
// at registration.
func (p *plugins) forwardAssignedLogs(assigned wire.Opaque) {
	names, _, err := hook.DecodePlugins(assigned)
	if err != nil {
		return // installPlugins logs the error
	}
	for _, name := range names {
		p.forwardLogs(name, true)
	}
}

func forwardsLogger(plugin, logger string) bool {
	name := strings.TrimPrefix(plugin, forwardPlugin)
	return name == rootLogger || name == logger || strings.HasPrefix(logger, name+".")
}

// pythonLevels maps log level names to Python's numeric levels.
var pythonLevels = map[string]int{"DEBUG": 10, "INFO": 20, "WARNING": 30, "ERROR": 40}

// forwardLine publishes line, formatted as a Python log record, to the matching
// forwarding plugins.
func (w *Worker) forwardLine(line logs.Line) {
	// The Python process runs the same plugin for its own logs. Those are all that the
	// clients of a dedicated Python worker expect.
	if line.Relayed || w.settings.Python.Required {
		return
	}

	var topics []string
	for plugin := range w.plugins.logForwarders.Range {
		if name, _ := plugin.(string); forwardsLogger(name, line.Logger) {
			topics = append(topics, forwardTopic+name)
		}
	}
	if len(topics) == 0 {
		return
	}

	record, err := wire.OpaqueOf(map[string]any{
		"name":      line.Logger,
		"levelno":   pythonLevels[line.Level],
		"levelname": line.Level,
		"msg":       line.Text,
		"args":      nil,
		"exc_info":  nil,
		"created":   state.UnixSeconds(line.Time),
		"process":   os.Getpid(),
		"worker":    w.address,
	})
	if err != nil {
		return
	}
	_ = w.PublishEvent(record, topics...) // lines are dropped while disconnected
}
