package exec

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"sync"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/internal/warnings"
	"github.com/gdask/gdask/sdk/task"
)

// A write to an input in shared memory faults, but one to an input on this process's heap changes the stored
// result. Copying or hashing all of it would cost more than many tasks, so it is sampled. A change
// is only a warning, because it is harmless if nothing reads the input again.

const (
	inputSamples    = 16
	inputSampleSize = 256
)

// sampleInputs returns a checksum of parts of the large slices in args.
func sampleInputs(args []any) (sum uint32) {
	for _, arg := range args {
		sum = sampleValue(sum, reflect.ValueOf(arg))
	}
	return sum
}

func sampleValue(sum uint32, v reflect.Value) uint32 {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() { //nolint:modernize // Fields allocates
			sum = sampleValue(sum, v.Field(i))
		}
	case reflect.Slice:
		size := v.Len() * int(v.Type().Elem().Size())
		if size < task.FrameSize || sharedmemory.Contains(v.Pointer()) {
			return sum
		}

		data := unsafe.Slice((*byte)(v.UnsafePointer()), size)
		for i := range inputSamples {
			start := (size - inputSampleSize) * i / (inputSamples - 1)
			sum = crc32.Update(sum, crc32.IEEETable, data[start:start+inputSampleSize])
		}
	}
	return sum
}

var modifiers sync.Map // names of the functions that have caused a warning

// warnIfModified is called after a function, with the result that sampleInputs had before it.
func warnIfModified(function string, args []any, before uint32) {
	if before == 0 || sampleInputs(args) == before {
		return
	}

	if _, warned := modifiers.LoadOrStore(function, true); !warned {
		warnings.Print(fmt.Sprintf("gdask: warning: function %q modified a large argument, which other tasks and retries "+
			"may read; copy it first, or use gdask.Define without ReadOnly, which does that", function))
	}
}
