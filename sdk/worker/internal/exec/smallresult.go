package exec

import "github.com/gdask/gdask/sdk/worker/internal/values"

// maxSentResult is the maximum size in bytes of a result sent inline with its
// task-finished message.
const maxSentResult = 1 << 10

// encodeSmallResult encodes a small result for sending with its task-finished message.
// This saves a waiting client a fetch, which costs as much as the rest of a short task.
// It is skipped while other tasks are queued, because bulk fetches are cheaper then.
func (r *Run) encodeSmallResult() {
	d := &r.result
	e := r.executor
	if d.Python != nil { // Python clients need a pickle, which small values already have
		return
	}
	if d.Nbytes > maxSentResult || r.msg.Actor || !needsNoUserCode(d.Data) || e.settings.SendsResults == nil {
		return
	}

	// A client in this process shares the worker's object, which a later task may change, so it must not get a copy.
	sends, byReference := e.settings.SendsResults()
	if !sends || (byReference && !isImmutable(d.Data)) || e.hasWaiting() {
		return
	}

	o, err := values.Encode(d.Data)
	if err != nil || len(o.Frames) > 0 || len(o.Raw) > maxSentResult {
		return
	}

	if byReference {
		o.Ref = d.Data // as a fetch would return it; clients in other processes get the encoding
	}
	d.Encoded = &o
}

// sendsCopies reports whether small results of any type may be sent with their reports.
func (e *Executor) sendsCopies() bool {
	if e.settings.SendsResults == nil {
		return false
	}

	sends, byReference := e.settings.SendsResults()
	return sends && !byReference
}

func isImmutable(v any) bool {
	switch v.(type) {
	case bool, int, int32, int64, uint64, float32, float64, string:
		return true
	}
	return false
}

// needsNoUserCode reports whether v can be encoded without calling user-defined methods,
// which could be slow and delay the report.
func needsNoUserCode(v any) bool {
	switch v.(type) {
	case []byte, []int, []float64, []string, *values.Encoded:
		return true
	}
	return isImmutable(v)
}

// hasWaiting reports whether any runs are waiting for a slot.
func (e *Executor) hasWaiting() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.head < len(e.queue)
}
