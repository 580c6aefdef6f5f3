package connect

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/gpus"
)

func TestSetContext_DevicesOfCurrentJob(t *testing.T) {
	t.Setenv("SLURM_JOB_ID", "2")
	t.Setenv("CUDA_VISIBLE_DEVICES", "current")

	for job, want := range map[string]string{"1": "current", "2": "submitted"} {
		var s plugins.Settings
		l := launch{Environ: []string{"SLURM_JOB_ID=" + job, "CUDA_VISIBLE_DEVICES=submitted"}}
		l.setContext(&s, nil)

		if got, _ := gpus.Listed(s.Environ); !slices.Equal(got, []string{want}) {
			t.Errorf("submitted in job %s: got %v", job, got)
		}
	}
}
