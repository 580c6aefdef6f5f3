//go:build unix

package define

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

func TestDefine_JobIDOfArrayTasks(t *testing.T) {
	const scratch = "mkdir scratch/$SLURM_JOB_ID\n"
	const own, shared = "each task gets its own SLURM_JOB_ID…", `SLURM_JOB_ID is not unique, because "srun"…`
	const inJobs = "SLURM_JOB_ID is not unique outside Slurm jobs…"
	for _, c := range []struct {
		job, flags, warning string
		ids                 int
	}{
		{job: "# no srun here\n" + scratch, warning: own, ids: 4},
		{job: `. "$(dirname "$0")/lib.sh"`, warning: own, ids: 4},
		{job: `source $SLURM_SUBMIT_DIR/lib.sh`, warning: own, ids: 4},
		{job: "cd lib; source other.sh", warning: "SLURM_JOB_ID is not unique, which matters if other.sh …"},
		{job: "cd steps; python fit.py", warning: "SLURM_JOB_ID is not unique, which matters if fit.py …"},
		{job: "# replaces old.sh\ntool ./results"},
		{job: "source /no/such/modules.sh"},
		{job: scratch + "srun tool", warning: inJobs, ids: 4},
		{job: `[ -n "$SLURM_JOB_ID" ] && module load x`, warning: inJobs, ids: 4},
		{job: scratch + "echo srun; cd sbatch; cp job.sbatch $OUT", warning: own, ids: 4},
		{job: scratch + "OUT=results/srun; nice tool logs/sbatch", warning: own, ids: 4},
		{job: scratch + "timeout 5 /usr/bin/mpirun tool", warning: `SLURM_JOB_ID is not unique outside Slurm jobs, because "mpirun"…`, ids: 4},
		{job: scratch + `RUN="${RUN:-srun -n1}"; $RUN tool`, warning: inJobs, ids: 4},
		{job: scratch + "trap 'sync; scancel $1' USR1", warning: inJobs, ids: 4},
		{job: `os.system("srun x" + os.environ["SLURM_JOB_ID"])`, warning: inJobs, ids: 4},
		{job: scratch + "PATH=/usr/bin:/bin; srun tool && echo done &>log", warning: inJobs, ids: 4},
		{job: scratch + `export PATH="$HOME/bin:${PATH}:/usr/bin"; srun tool & wait`, warning: inJobs, ids: 4},
		{job: scratch + "/usr/bin/srun tool", warning: shared},
		{job: scratch + "PATH=/opt/bin; timeout 5 srun tool", warning: shared},
		{job: scratch + "PATH=/usr/bin/:$PATH; srun tool & wait", warning: shared + `after "PATH=/usr/bin/:$PATH"`},
		{job: "#!/bin/sh -l\n" + scratch + "srun tool", warning: shared},
		{job: "#!/bin/sh\n. /etc/profile\n" + scratch + "srun tool", warning: shared},
		{job: scratch + "module load slurm; exec srun tool", warning: shared},
		{job: scratch + "scontrol -Q requeue $SLURM_JOB_ID", warning: own, ids: 4},
		{job: scratch + "scontrol requeue $SLURM_JOB_ID; scontrol show job", warning: inJobs, ids: 4},
		{job: scratch + "PATH=/usr/bin; command -v srun && srun tool", warning: shared},
		{job: "#!/bin/tcsh\nset path = (/usr/bin $path)\n" + scratch + "srun tool", warning: shared},
		{job: `os.environ["PATH"] = x; os.system("srun x" + os.environ["SLURM_JOB_ID"])`, warning: shared},
		{job: scratch + "srun tool; gdask submit -- tool", warning: `SLURM_JOB_ID is not unique, because "gdask"…`},
		{job: "sbatch -d afterok:$SLURM_JOB_ID next", warning: "the dependency afterok waits for the worker's job…", ids: 4},
		{job: "bash DIR/inner.slurm", warning: own, ids: 4},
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
				env := spec["env"].(map[string]any)
				if id, ok := cmp.Or(env["SLURM_JOB_ID"], env[command.JobIDEnv]).(string); ok && !slices.Contains(ids, id) {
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

// firstTask returns the variables of a spec's first task.
func firstTask(t *testing.T, spec []byte) map[string]any {
	t.Helper()
	filled, err := placeholder.Fill(spec, 1, []string{"1"})
	if err != nil {
		t.Fatal(err)
	}
	fields, _, _ := msgp.ReadMapStrIntfBytes(filled, nil)
	return fields["env"].(map[string]any)
}

func writeScript(t *testing.T, dir, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDefine_JobIDOfScripts(t *testing.T) {
	inJob := []string{"SLURM_JOB_ID=5"}
	for _, c := range []struct {
		header, body string
		environ      []string
		want         string // the keys that have an ID
	}{
		{body: "tool", want: "SLURM_JOB_ID " + command.JobIDEnv},
		{body: "srun tool"},
		{body: "srun tool $SLURM_JOB_ID & wait", want: command.JobIDEnv}, // workers of earlier releases have no wrappers
		{body: "/usr/bin/srun tool $SLURM_JOB_ID"},
		{body: "tool", environ: inJob},
		{header: "--signal=USR1", body: "srun tool", environ: inJob, want: command.JobIDEnv},
	} {
		dir := t.TempDir()
		writeScript(t, dir, "#!/bin/bash -l\n#SBATCH -J x "+c.header+"\n"+c.body)
		d, err := defineIn(Input{Dir: dir, Environ: c.environ}, "--sbatch-header", "job.sh")
		if err != nil {
			t.Fatal(err)
		}

		env := firstTask(t, d.Request.Spec)
		keys := slices.DeleteFunc([]string{"SLURM_JOB_ID", command.JobIDEnv}, func(key string) bool { return env[key] == nil })
		expect(t, c.body, strings.Join(keys, " "), c.want)
	}
}

func TestDefine_ListsPathsThatEndInTheJobID(t *testing.T) {
	dir := t.TempDir()
	writeScript(t, dir, "#SBATCH -J x\n"+`cd /lscratch/$SLURM_JOB_ID; srun tool "$SCRATCH"/job.${SLURM_JOBID}/out $SLURM_JOB_ID`)
	d, err := defineIn(Input{Dir: dir}, "--sbatch-header", "job.sh")
	if err != nil {
		t.Fatal(err)
	}

	paths := strings.Fields(firstTask(t, d.Request.Spec)[command.JobPathsEnv].(string))
	expect(t, "paths", strings.Join(paths, " "), "/lscratch/ $SCRATCH/job.")
}

func TestRedefine_KeepsJobIDWhileItWorks(t *testing.T) {
	dir := t.TempDir()
	in := Input{Dir: dir}
	writeScript(t, dir, "#!/bin/bash\n#SBATCH -J x\nsrun tool $SLURM_JOB_ID")
	d, err := defineIn(in, "--sbatch-header", "job.sh")
	if err != nil {
		t.Fatal(err)
	}

	id := firstTask(t, d.Request.Spec)[command.JobIDEnv]
	for body, want := range map[string]any{"tool $SLURM_JOB_ID": id, "squeue; srun tool": id, "/usr/bin/srun tool": nil} {
		writeScript(t, dir, "#!/bin/bash\n#SBATCH -J x\n"+body)
		b := &batch.Definition{Runtime: command.Runtime, Spec: d.Request.Spec, Identity: d.Request.Identity, Items: d.Request.Items}

		var f Flags
		f.AddCommandFlags(pflag.NewFlagSet("retry", pflag.ContinueOnError))
		if _, err := f.Redefine(b, []string{"job.sh"}, in); err != nil {
			t.Fatal(err)
		}
		if env := firstTask(t, b.Spec); cmp.Or(env["SLURM_JOB_ID"], env[command.JobIDEnv]) != want {
			t.Errorf("%q: got %v and %v, want %v", body, env["SLURM_JOB_ID"], env[command.JobIDEnv], want)
		}
	}
}
