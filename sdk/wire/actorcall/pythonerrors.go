package actorcall

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// PythonFailure returns the reply of a method that raised an exception. Use it to fail a request
// from Dask, which never completes a call that gets a [wire.Failure] other than an OSError.
func PythonFailure(class, text string) wire.Opaque {
	header := msgp.AppendMapHeader(nil, 2)
	header = msgp.AppendBytes(msgp.AppendString(header, "pickled-obj"), pickle.Error(class, text))
	header = msgp.AppendInt(msgp.AppendString(header, "num-sub-frames"), 0)

	raw := msgp.AppendMapHeader(nil, 3)
	raw = msgp.AppendString(msgp.AppendString(raw, "status"), "error")
	raw = msgp.AppendString(msgp.AppendString(raw, "exception_text"), text)
	raw = msgp.AppendMapHeader(msgp.AppendString(raw, "exception"), 1)
	raw = msgp.AppendInt(msgp.AppendString(raw, "__Pickled__"), 0)
	return wire.Opaque{Raw: raw, Frames: [][]byte{header}}
}
