package usercode

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/helper/wait"
)

func TestAwaitEvents_LastsWhileHooksReturn(t *testing.T) {
	for step, wantsAll := range map[int64]bool{1: true, 0: false} {
		synctest.Test(t, func(t *testing.T) {
			var delivered atomic.Int64
			err := whileAdvancing(t.Context(), &delivered, func(ctx context.Context) error {
				for range 20 {
					if err := wait.Sleep(ctx, pythonEventsTimeout/3); err != nil {
						return err
					}
					delivered.Add(step)
				}
				return nil
			})

			if (err == nil) != wantsAll {
				t.Errorf("with %d events per step: %v", step, err)
			}
		})
	}
}
