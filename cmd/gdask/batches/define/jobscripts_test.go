//go:build unix

package define

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/placeholder"
)

func TestDefine_JobIDOfArrayTasks(t *testing.T) {
	const scratch = "mkdir scratch/$SLURM_JOB_ID\n"
	for _, c := range []struct {
		job, flags, warning string
		ids                 int
	}{
		{job: "# no srun here\n" + scratch, warning: "each task gets its own SLURM_JOB_ID…", ids: 4},
		{job: `. "$(dirname "$0")/lib.sh"`, warning: "each task gets its own SLURM_JOB_ID…", ids: 4},
		{job: `source $SLURM_SUBMIT_DIR/lib.sh`, warning: "each task gets its own SLURM_JOB_ID…", ids: 4},
		{job: "cd lib; source other.sh", warning: "SLURM_JOB_ID is not unique, which matters if other.sh …"},
		{job: "cd steps; python fit.py", warning: "SLURM_JOB_ID is not unique, which matters if fit.py …"},
		{job: "# replaces old.sh\ntool ./results"},
		{job: "source /no/such/modules.sh"},
		{job: scratch + "srun tool", warning: `SLURM_JOB_ID is not unique, because "srun"…`},
		{job: `[ -n "$SLURM_JOB_ID" ] && module load x`, warning: "SLURM_JOB_ID is not unique…"},
		{job: scratch + "echo srun; cd sbatch; cp job.sbatch $OUT", warning: "each task gets its own SLURM_JOB_ID…", ids: 4},
		{job: scratch + "OUT=results/srun; nice tool logs/sbatch", warning: "each task gets its own SLURM_JOB_ID…", ids: 4},
		{job: scratch + "timeout 5 /usr/bin/mpirun tool", warning: `SLURM_JOB_ID is not unique, because "mpirun"…`},
		{job: scratch + `RUN="${RUN:-srun -n1}"; $RUN tool`, warning: `SLURM_JOB_ID is not unique, because "srun"…`},
		{job: scratch + "trap 'sync; scancel $1' USR1", warning: `SLURM_JOB_ID is not unique, because "scancel"…`},
		{job: `os.system("srun x" + os.environ["SLURM_JOB_ID"])`, warning: `SLURM_JOB_ID is not unique, because "srun"…`},
		{job: "bash DIR/inner.slurm", warning: "each task gets its own SLURM_JOB_ID…", ids: 4},
		{job: scratch, flags: "--env SLURM_JOB_ID=7", ids: 1},
		{job: "tool"},
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{
			"job.sh": strings.ReplaceAll(c.job, " DIR/", " "+dir+"/"), "lib.sh": scratch, "inner.slurm": "#!/bin/sh\n" + scratch,
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		var ids []string
		for range 2 { // batches
			d, err := defineIn(Input{Dir: "/"}, "--array 5,5 "+c.flags, "bash", filepath.Join(dir, "job.sh"))
			if err != nil {
				t.Fatal(err)
			}
			expect(t, c.job, strings.Join(d.Warnings, "\n"), c.warning)

			for index := 1; index <= d.Tasks; index++ {
				filled, _ := placeholder.Fill(d.Request.Spec, index, d.items.Row(index))
				spec, _, _ := msgp.ReadMapStrIntfBytes(filled, nil)
				if id, ok := spec["env"].(map[string]any)["SLURM_JOB_ID"].(string); ok && !slices.Contains(ids, id) {
					ids = append(ids, id)
				}
			}
		}

		if len(ids) != c.ids {
			t.Errorf("%q: got the IDs %q, want %d", c.job, ids, c.ids)
		}
	}
}

func TestDefine_JobIDOfUnreadCommand(t *testing.T) {
	d, err := defineIn(Input{Dir: t.TempDir()}, "--array 1-2 --shell=sh", "cd run{}; ./job.sh")
	if err != nil {
		t.Fatal(err)
	}
	expect(t, "warnings", strings.Join(d.Warnings, "\n"), "SLURM_JOB_ID is not unique, which matters if ./job.sh …")
}
