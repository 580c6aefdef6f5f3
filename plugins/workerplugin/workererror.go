package workerplugin

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/worker/options"
)

// workerError is the error with which a plugin's worker exited.
type workerError struct {
	message       string
	schedulerLost bool
}

// errorOf returns the error of a worker that exited, or nil if it was asked to stop.
func errorOf(info *workerv1.WorkerInfo) error {
	if info.GetError() == "" {
		return nil
	}

	lost := info.GetSchedulerLost() || isLegacySchedulerLoss(info.GetError())
	return &workerError{info.GetError(), lost}
}

func (e *workerError) Error() string { return e.message }

func (e *workerError) Is(target error) bool {
	return e.schedulerLost && target == knownerrors.ErrSchedulerLost
}

// isLegacySchedulerLoss recognizes the error of a plugin built with an older SDK, which does not set scheduler_lost.
func isLegacySchedulerLoss(message string) bool { return strings.Contains(message, options.GaveUp) }
