package parent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

func TestWatchIdle_ExpiresInputsExceptInTheTestProfile(t *testing.T) {
	for wantInputs, environ := range [][]string{nil, testprofile.Environ()} {
		synctest.Test(t, func(t *testing.T) {
			h := &programHost{ctx: t.Context(), permanent: true, program: new(startedProgram)}
			h.programs = &Programs{settings: Settings{Environ: func() []string { return environ }}}
			h.handles.inputs = map[values.Convertible]*cachedInput{nil: {lastUse: time.Now(), ttl: sharedInputTTL}}
			h.handles.released = []uint64{1} // a release is pending, so none is sent
			go h.watchIdle()

			<-time.After(time.Minute)
			synctest.Wait()

			if got := len(h.handles.inputs); got != wantInputs {
				t.Errorf("%d inputs are kept with the environment %q, want %d", got, environ, wantInputs)
			}
		})
	}
}
