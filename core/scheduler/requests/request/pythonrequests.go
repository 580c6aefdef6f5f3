package request

import (
	"fmt"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

// NeedsPython reports whether a gdask worker or nanny would start Python to handle m.
func (t Target) NeedsPython(m wire.Msg) bool {
	switch m.Op() {
	case "run":
		return !hasField(m, hook.CallField)
	case "plugin-add", "plugin_add":
		return !hasField(m, hook.PluginField)
	case "plugin-remove", "plugin_remove":
		return !hasField(m, hook.GoField)
	case "actor_attribute", "actor_execute", "call_stack", "dump_state", "echo", "free_keys", "gather", "get_data", "get_logs", "get_story",
		"identity", "keys", "ping", "profile", "terminate", "update_data", "versions", wire.WorkerPage, wire.LiveOutputOp,
		wire.RunningOp, delivery.CheckRoomOp:
		return false
	}
	return !t.nanny // workers pass every operation that they do not know to Python
}

func hasField(m wire.Msg, name string) bool {
	fields, err := wire.MapOf(m)
	if err != nil {
		return false
	}
	_, found := fields.Field(name)
	return found
}

// RejectPython returns the error for a request that needs Python, if the target is banned from
// running it or is on standby. It has the same type as a refusal by the target itself.
func (t Target) RejectPython(m wire.Msg) error {
	reason := "leaves Python code to the workers of class python or dask, and none is connected"
	runtimes := "go,python,command"
	if t.PythonBanned {
		runtimes = "go,python"
		reason = "runs no Python code from clients (programs.senders: nobody)"
	}

	text := fmt.Sprintf("worker %s %s; to run it there, start the worker with --runtimes=%s", t.Name, reason, runtimes)
	return &wire.RemoteError{Op: m.Op(), Address: t.Address, ExceptionText: text}
}
