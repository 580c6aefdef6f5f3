package workers

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// interruptedCall returns the response to an actor call that was forwarded before the scheduler stopped. It
// looks like an error of the method, because gdask.Client sends failed requests to the next scheduler.
func interruptedCall() any {
	const text = "the scheduler stopped during this actor call; the method may still have run"

	header := msgp.AppendMapHeader(nil, 2)
	header = msgp.AppendBytes(msgp.AppendString(header, "pickled-obj"), pickle.Error("OSError", text))
	header = msgp.AppendInt(msgp.AppendString(header, "num-sub-frames"), 0)

	placeholder := msgp.AppendMapHeader(nil, 1)
	placeholder = msgp.AppendInt(msgp.AppendString(placeholder, "__Pickled__"), 0)

	exception := &wire.Opaque{Raw: placeholder, Frames: [][]byte{header}}
	return message.NewResponse(message.OrderedMap{{"status", "error"}, {"exception", exception}, {"exception_text", text}})
}
