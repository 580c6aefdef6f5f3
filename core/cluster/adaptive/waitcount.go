package adaptive

// maxWaitFactor is the maximum factor by which the wait count can exceed its configured value.
const maxWaitFactor = 32

// waitCount is the number of consecutive decisions that must find a worker unneeded
// before it is removed. To prevent flapping under a variable load, it doubles when
// workers are needed again soon after a scale-down. It halves after a long period without
// that happening.
type waitCount struct {
	minimum        int // the configured value
	current        int
	sinceScaleDown int // decisions since the last scale-down; 0 if none
	sinceChange    int // decisions since the count last changed
}

// countDecision must be called for each decision, before the other methods.
func (w *waitCount) countDecision() {
	if w.sinceScaleDown > 0 {
		w.sinceScaleDown++
	}
	w.sinceChange++
}

// recordScaleDown records a decision to remove workers.
func (w *waitCount) recordScaleDown() {
	if w.sinceChange > 32*w.current {
		w.current = max(w.current/2, w.minimum)
		w.sinceChange = 0
	}
	w.sinceScaleDown = 1
}

// recordDemand records a decision to add workers.
func (w *waitCount) recordDemand() {
	if w.sinceScaleDown == 0 || w.sinceScaleDown > 4*w.current {
		return
	}
	w.current = min(2*w.current, maxWaitFactor*w.minimum)
	w.sinceScaleDown = 0
	w.sinceChange = 0
}
