package define

import (
	"bytes"
	"testing"
)

func TestPlainCommand_JobID(t *testing.T) {
	const header = "#!/bin/sh\n#SBATCH --time=5\n"
	for _, c := range []struct{ manager, script, want string }{
		{"local", "mkdir ${SLURM_JOB_ID:-x}", "own"},
		{"local", `[ -n "$SLURM_JOB_ID" ] && module load x`, "unchanged"},
		{"local", "mkdir $SLURM_JOB_ID # without srun", "own"},
		{"local", "mkdir ${SLURM_JOB_ID:-$$}; command -v mpirun", "unchanged"},
		{"local", `[ -z "$SLURM_JOB_ID" ] || scontrol requeue $SLURM_JOB_ID`, "unchanged"},
		{"local", "srun mkdir $SLURM_JOB_ID", "refused"},
		{"slurm", "mkdir $SLURM_JOB_ID", "refused"},
		{"slurm", "mkdir x", "unchanged"},
		{"slurm-allocation", "cd $SLURM_JOB_ID", "unchanged"},
		{"slurm-allocation", header + "mkdir $SLURM_JOB_ID", "refused"},
		{"slurm-allocation", header + "cd $SLURM_JOB_ID; gdask submit -- $0", "unchanged"},
	} {
		in := Input{Dir: t.TempDir(), Manager: func(string, []string) (string, error) { return c.manager, nil }}
		writeFiles(t, in.Dir, map[string]string{"job.sh": c.script})

		got := "refused"
		if d, err := defineIn(in, "--array 1-2", "sh", "job.sh"); err == nil && bytes.Contains(d.Request.Spec, []byte("SLURM_JOB_ID")) {
			got = "own"
		} else if err == nil {
			got = "unchanged"
		}
		expect(t, c, got, c.want)
	}
}
