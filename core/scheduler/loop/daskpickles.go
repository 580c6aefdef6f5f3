package loop

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/wire"
)

// Pickle opcodes, as named by Python's pickletools.
const (
	opProtocol5  = "\x80\x05"
	opMark       = "("
	opBinBytes   = "B"
	opNextBuffer = "\x97"
	opTuple      = "t"
	opReduce     = "R"
	opPop        = "0"
	opStop       = "."
)

// defineLoader is the pickle code that stores the function load of gdask_worker/unpickling.py
// in the module sys, so that the worker needs no gdask package.
var defineLoader = sync.OnceValue(func() string {
	source := gdaskworker.Unpickling + "\nsys.gdask_load = load\n"
	names := pickle.Dict(map[string]pickle.Value{"__name__": pickle.Text("gdask_unpickling")})
	return string(pickle.Call("builtins", "exec", pickle.Text(source), names)) + opPop
})

// guardPickles changes the pickles of a task so that a Dask worker always loads them. If it
// cannot load the original, it gets a task that raises the error.
func (k *workerConn) guardPickles(ct *wire.ComputeTask) {
	ct.RunSpec.Frames = k.guardedFrames(ct.RunSpec.Frames)
	ct.Annotations.Frames = k.guardedFrames(ct.Annotations.Frames) // they follow the run spec in the message
}

// guardedFrames returns a copy of a value's frames with guarded pickles.
func (k *workerConn) guardedFrames(original [][]byte) [][]byte {
	frames := slices.Clone(original)
	for i := 0; i < len(frames); i++ {
		header := wire.Opaque{Raw: frames[i]}
		field, _ := header.Field("num-sub-frames")
		buffers, _, err := msgp.ReadIntBytes(field.Raw)
		if err != nil || buffers < 0 || buffers >= len(frames)-i {
			break
		}

		field, _ = header.Field("pickled-obj")
		if data, _, err := msgp.ReadBytesZC(field.Raw); err == nil {
			frames[i] = k.guardedHeader(header, data, buffers)
		}
		i += buffers
	}
	return frames
}

// guardedHeader returns the header of a pickle that calls load(data, buffers, address).
func (k *workerConn) guardedHeader(header wire.Opaque, data []byte, buffers int) []byte {
	before := []byte(opProtocol5)
	if !k.hasLoader { // the worker unpickles its stream in order
		k.hasLoader = true
		before = append(before, defineLoader()...)
	}
	before = append(before, pickle.Class("sys", "gdask_load")+opMark+opBinBytes...)
	before = binary.LittleEndian.AppendUint32(before, uint32(len(data)))

	after := []byte(opMark)
	for range buffers {
		after = append(after, opNextBuffer...)
	}
	after = append(after, opTuple+pickle.Text(k.worker.Address)+opTuple+opReduce+opStop...)

	size := len(before) + len(data) + len(after)
	b := msgp.AppendMapHeader(make([]byte, 0, size+buffers+64), 3)
	b = msgp.AppendString(b, "pickled-obj")
	b = msgp.AppendBytesHeader(b, uint32(size))
	b = append(b, before...)
	b = append(b, data...)
	b = append(b, after...)

	b = msgp.AppendString(b, "num-sub-frames")
	b = msgp.AppendInt(b, buffers)

	b = msgp.AppendString(b, "compression")
	if compression, ok := header.Field("compression"); ok {
		return append(b, compression.Raw...)
	}

	b = msgp.AppendArrayHeader(b, uint32(buffers))
	for range buffers {
		b = msgp.AppendNil(b)
	}
	return b
}
