package exec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A saved result is a version line followed by the output of [spill.Pack]. Its first part
// is a savedReport as JSON, and the others are the value's msgpack data and frames. The
// line has 16 bytes, which keeps the parts aligned.
const (
	savedPrefix = "gdask result "
	savedLine   = savedPrefix + "01\n"
)

// savedReport holds what the worker reports to the scheduler about a value.
type savedReport struct {
	Type    string `json:"type"`
	Nbytes  int64  `json:"nbytes"`
	Class   []byte `json:"class,omitempty"`   // msgpack; set only for Python values
	Pickled []byte `json:"pickled,omitempty"` // msgpack; set only for small Python values
}

// SaveResult encodes a *[Result] or a Go value for [RestoreResult].
func SaveResult(value any) (saved []byte, err error) {
	v, ok := value.(*Result)
	if !ok {
		if err := task.CheckValue(value); err != nil { // before Sizeof, which must not read an actor
			return nil, err
		}
		v = &Result{Data: value, Type: values.TypeName(value), Nbytes: task.Sizeof(value)}
	}
	if v.Run != nil && v.Run.msg.Actor {
		return nil, errors.New("it is an actor, which exists only in the process that created it")
	}

	report := savedReport{Type: v.Type, Nbytes: v.Nbytes}
	if v.Python != nil {
		report.Class = v.Python.Class.Raw
		report.Pickled = v.Pickled.Raw
	}

	reportJSON, err := json.Marshal(report)
	if err != nil {
		return nil, err
	}

	err = sharedmemory.CatchReadError(func() error {
		o, err := values.Export(v.Data)
		if err != nil {
			return err
		}
		saved = spill.Pack([]byte(savedLine), wire.Opaque{Raw: reportJSON, Frames: partsOf(o)})
		return nil
	})
	return saved, err
}

// RestoreResult decodes the output of [SaveResult]. The result belongs to no run and does
// not alias saved.
func RestoreResult(saved []byte) (*Result, error) {
	content, ok := bytes.CutPrefix(saved, []byte(savedLine))
	switch {
	case !ok && len(saved) > len(savedLine) && bytes.HasPrefix(saved, []byte(savedPrefix)):
		return nil, fmt.Errorf("unsupported format %q; upgrade the worker class to the release of gdask that wrote it",
			saved[:len(savedLine)-1])
	case !ok:
		return nil, errors.New("the data is not the output of Result.MarshalBinary")
	}

	parts, err := spill.Unpack(bytes.Clone(content))
	if err != nil || len(parts.Frames) == 0 {
		return nil, errors.New("the data is truncated or corrupt")
	}

	var report savedReport
	if err := json.Unmarshal(parts.Raw, &report); err != nil {
		return nil, err
	}

	o := wire.Opaque{Raw: parts.Frames[0]}
	if len(parts.Frames) > 1 {
		o.Frames = parts.Frames[1:]
	}

	v := &Result{
		Data:    values.NewEncoded(o),
		Type:    report.Type,
		Nbytes:  report.Nbytes,
		Pickled: wire.Opaque{Raw: report.Pickled},
	}
	if report.Class != nil {
		v.Python = pythonReport(wire.Opaque{Raw: report.Class})
	}
	return v, nil
}

// pythonReport returns the report for a Python value that no thread computed. Dask's task
// stream requires a number as the thread ID.
func pythonReport(class wire.Opaque) *state.PythonReport {
	return &state.PythonReport{Class: class, Thread: wire.Opaque{Raw: []byte{0}}}
}
