package exec

import "github.com/gdask/gdask/sdk/worker/internal/values"

// maxSentResult is the size in bytes up to which a result is sent with the report that its task has
// ended.
const maxSentResult = 1 << 10

// encodeSmallResult prepares a small result to be sent with the report of its task. A client that
// waits for it then need not ask for it, which takes as long as all the rest of a short task. While
// other tasks wait for a slot, it is cheaper when clients fetch many results at once.
func (r *Run) encodeSmallResult() {
	d, e := &r.result, r.executor
	if d.Python != nil { // clients in Python want a pickle, which is there if the value is small
		return
	}
	if d.Nbytes > maxSentResult || r.msg.Actor || !needsNoUserCode(d.Data) || !e.sendsResults() || e.hasWaiting() {
		return
	}
	if o, err := values.Encode(d.Data); err == nil && len(o.Frames) == 0 && len(o.Raw) <= maxSentResult {
		d.Encoded = &o
	}
}

func (e *Executor) sendsResults() bool {
	return e.settings.SendsResults != nil && e.settings.SendsResults()
}

// needsNoUserCode reports whether a value is encoded without methods of users. These could take
// long, and the report would wait for them.
func needsNoUserCode(v any) bool {
	switch v.(type) {
	case bool, int, int32, int64, uint64, float32, float64, string, []byte, []int, []float64, []string, *values.Encoded:
		return true
	}
	return false
}

// hasWaiting reports whether runs wait for a slot.
func (e *Executor) hasWaiting() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.head < len(e.queue)
}
