package parent

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// opWriteValue asks the process for Dask tasks to write a value to a file. See
// sdk/programhost/CONTRACT.md.
const opWriteValue = "write-value"

// WriteFile implements [values.FileWriter].
func (v *Value) WriteFile(path string) (time.Duration, error) {
	h := v.programHost
	if !h.writes.Load() {
		return 0, errors.ErrUnsupported
	}

	body, err := wire.OpaqueOf(map[string]any{"handle": v.handle, "path": []byte(path)})
	if err != nil {
		return 0, err
	}

	reply, err := h.control.request(h.programs.ctx, opWriteValue, 0, body)
	if err != nil { // fetching the value tells whether it is lost or cannot be serialized
		return 0, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}

	intField := func(name string) int64 {
		field, _ := reply.Field(name)
		n, _, _ := msgp.ReadInt64Bytes(field.Raw) // a missing field is 0
		return n
	}
	if errno := intField("errno"); errno != 0 {
		return 0, &fs.PathError{Op: "write", Path: path, Err: syscall.Errno(errno)}
	}
	return time.Duration(intField("nanoseconds")), nil
}
