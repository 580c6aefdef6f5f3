package service

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

func TestWorkerTable_LostSchedulerField(t *testing.T) {
	for err, want := range map[error]bool{
		fmt.Errorf("worker: %w", knownerrors.ErrSchedulerLost): true,
		errors.New("killed"): false,
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("w")
			w := NewWorkerServer(starterOf(f))
			if _, err := w.Start(t.Context(), startRequest()); err != nil {
				t.Fatal(err)
			}

			f.end(err)
			synctest.Wait()
			if infos, _, _ := w.table.snapshot(); len(infos) != 1 || infos[0].SchedulerLost != want {
				t.Errorf("after %q: got %v, want scheduler_lost = %v", err, infos, want)
			}
		})
	}
}
