package plugins

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestReplacement_WaitsForThePreviousOne(t *testing.T) {
	for requester, isReplaced := range map[string]bool{"successor": true, "predecessor": false, "": false} {
		synctest.Test(t, func(t *testing.T) {
			s := newSuccessors(time.Minute, nil)
			worker := "predecessor"
			current := func() string { return worker }

			finish, err := s.awaitReplacement(t.Context(), worker, current)
			if err != nil {
				t.Fatal(err)
			}

			second := make(chan error)
			go func() {
				_, err := s.awaitReplacement(t.Context(), requester, current)
				second <- err
			}()

			synctest.Wait()
			worker = "successor"
			finish()

			err = <-second
			if (err == nil) != isReplaced {
				t.Errorf("request of %q: got %v, want a replacement: %t", requester, err, isReplaced)
			}
		})
	}
}
