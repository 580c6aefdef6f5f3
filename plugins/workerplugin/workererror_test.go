package workerplugin

import (
	"errors"
	"testing"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

func TestWorkerError_LostScheduler(t *testing.T) {
	for name, c := range map[string]struct {
		info *workerv1.WorkerInfo
		want bool
	}{
		"by field":      {&workerv1.WorkerInfo{Error: "any wording", SchedulerLost: true}, true},
		"another error": {&workerv1.WorkerInfo{Error: "out of disk space"}, false},
	} {
		err := errorOf(c.info)
		if got := errors.Is(err, knownerrors.ErrSchedulerLost); got != c.want || err.Error() != c.info.Error {
			t.Errorf("%s: got %q, scheduler lost = %v, want %v", name, err, got, c.want)
		}
	}

	if err := errorOf(&workerv1.WorkerInfo{}); err != nil {
		t.Errorf("a requested stop is reported as %v", err)
	}
}
