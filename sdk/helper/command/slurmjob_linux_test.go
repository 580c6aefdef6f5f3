package command

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"
)

// cancelOnWrite is a stream that tells when a command has written to it.
type cancelOnWrite context.CancelFunc

func (cancel cancelOnWrite) Write(p []byte) (int, error) {
	cancel()
	return len(p), nil
}

// Only Linux names a script's process after its file, which makes this one look like srun.
func TestImitateJob_LetsSlurmStopTheSteps(t *testing.T) {
	t.Setenv("SLURMD_NODENAME", "n")

	const srun = `#!/bin/bash
trap 'echo forced >result; exit' TERM
SLURMD_NODENAME=n SLURM_LOCALID=0 SLURM_STEP_ID=7 "$SLURM_TASK_PROLOG" >/dev/null
echo ready
until [ -e "$1" ]; do sleep 0.05; done
mv calls result
`
	for _, test := range []struct {
		awaited, want string
		killDelay     time.Duration
	}{
		{awaited: "calls", want: "scancel in 40: --quiet --signal=15 40.7\n", killDelay: time.Hour},
		{awaited: "nothing", want: "forced\n", killDelay: time.Millisecond}, // the step ignores SIGTERM
	} {
		r, c, _ := jobCommand(t, "40", "srun "+test.awaited+"; echo continued >result", nil)
		r.killDelay = test.killDelay
		if err := os.WriteFile("srun", []byte(srun), 0o700); err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		c.Out = cancelOnWrite(cancel)

		err := runJob(ctx, t, r, c)
		if got, _ := os.ReadFile("result"); !errors.Is(err, context.Canceled) || string(got) != test.want {
			t.Errorf("%+v: got %q and %v", test, got, err)
		}
	}
}
