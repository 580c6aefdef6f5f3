package exec

import (
	"fmt"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// convertForPython makes a Go value that a worker class returned for a Python task look
// like the result of a Python function. A value that cannot be pickled keeps its Go
// encoding, which Python also reads.
func (r *Run) convertForPython() {
	d := &r.result
	if r.msg.Runtime != RuntimePython || d.Python != nil {
		return
	}

	o, err := values.Encode(d.Data)
	if err != nil {
		// The Go types may have no names. Python does not need them, so encode without them.
		var value any
		value, err = values.As(d.Data, nil)
		if err == nil {
			o, err = task.EncodeValue(value)
		}
	}
	if err != nil {
		// Fail the task, because Dask's client would retry the fetch forever.
		d.Data = nil
		d.Failure = failureOf(fmt.Errorf("worker: Execute returned a %s for Python task %s: %w", d.Type, r.key, err))
		d.Nbytes = 0
		return
	}

	pickled, class, err := values.Pickle(o)
	if err != nil || class == "" {
		d.Data = values.NewEncoded(o)
		return
	}

	d.Data = values.NewPickled(pickled)
	d.Type = class
	d.Python = pythonReport(wire.BytesOpaque(pickle.Class("builtins", class).Bytes()))

	if len(pickled) <= maxSentResult && r.executor.sendsCopies() {
		small := wire.BytesOpaque(pickled)
		d.Encoded = &small
	}
}

// makeMovable lets Dask tasks share one object for a Python value that the worker class
// returned in encoded form.
func (r *Run) makeMovable() {
	d := &r.result
	encoded, ok := d.Data.(*values.Encoded)
	if !ok || r.msg.Runtime != RuntimePython {
		return
	}

	if o, _ := encoded.Encode(); values.IsMovable(o) {
		d.Data = values.NewMovable(values.NewUnowned(o)) // the class may return the same result again
		d.Hosted = true
	}
}
