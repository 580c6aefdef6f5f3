//go:build unix

package define

import (
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

func named(manager string) func(string, []string) (string, error) {
	return func(string, []string) (string, error) { return manager, nil }
}

func defineHeader(t *testing.T, dir, header, flags, manager string) (*Definition, error) {
	t.Helper()
	script := "#!/bin/bash -l\n\n#SBATCH " + header + "\ntool\n#SBATCH --too-late\n"
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	return defineIn(Input{Dir: dir, Manager: named(manager), Words: []string{"submit", "--sbatch-header"}}, "--sbatch-header "+flags, "job.sh", "x")
}

func TestHeader_TranslatesOrRefuses(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ header, flags, manager, want string }{
		{header: `-a 3 -J "my fit" -o %x.%a%% # -e other`, want: "RUN >'my fit.3%' 2>&1"},
		{header: "--array 1-9 --out=o%a --error e%a -i in", flags: "--array 5", want: "RUN <in >o5 2>e5"},
		{header: "-N1 -n 1 --export=ALL -D sub", want: "(cd " + dir + "/sub && RUN >slurm-….out 2>&1)"},
		{header: "-n 4 --mail-type=END -o %N", want: "usage: …--ntasks=4 --output=%N " +
			"(file names can have only %A, %a, %j, %u and %x; --stdout and --stderr replace them); " +
			"use --cluster slurm, or run without them by adding --skip-sbatch=ntasks,output"},
		{header: "--mail-type=END --mail-user=me", want: "warning: no mail is sent for --mail-type=END…\nRUN"},
		{header: "--mail-type=NONE --mail-user=me -o o", want: "RUN >o 2>&1"},
		{header: "--mail-type=END -o %N", flags: "--skip-sbatch=mail-type --stdout=o", want: "RUN >o 2>&1"},
		{header: "--open-mode=append -a 1-2 -o log", want: "RUN >log 2>&1\nRUN >log 2>&1"},
		{header: "--open-mode=append -a 3", want: "RUN >slurm-…_3.out 2>&1"},
		{header: "-a [01-02],2 -o %a", want: "RUN >1 2>&1\nRUN >2 2>&1"},
		{header: "-J x\r", want: "usage: …CRLF"},
		{header: "-J x", flags: "--shell", want: "usage: --shell cannot be combined…"},
		{header: "-a 1-4%2 -c2 -p long", manager: "slurm-allocation", want: "usage: …use --cluster slurm; to use this job's nodes, " +
			"submit a plain batch: gdask submit --array 1-4 --limit 2 --threads 2 -- RUN"},
		{header: "--signal=B:USR1 --open-mode=new", want: "usage: …--open-mode=new --signal=B:USR1"},
		{header: "--mem=0 -t soon", want: "usage: …--mem=0 --time=soon"},
		{header: "-p long", want: "usage: the #SBATCH options --partition=long need --cluster slurm…"},
		{header: "-p long", manager: "local", want: "warning: the #SBATCH options --partition=long do not apply to --cluster local\nRUN…"},
	} {
		got := outcome(defineHeader(t, dir, c.header, c.flags, c.manager))
		expect(t, c.header, strings.ReplaceAll(got, "/bin/bash -l "+dir+"/job.sh x", "RUN"), c.want)
	}
}

func TestHeader_SetsOptions(t *testing.T) {
	const header = "-a 1-9%2 -c2 --mem-per-cpu=1G -t 1:30 --gres=gpu:a100:2 --exclusive -q long -o %A_%a"
	dir := t.TempDir()
	d, err := defineHeader(t, dir, header, "--threads 3", "local")
	if err != nil {
		t.Fatal(err)
	}

	o := d.Request.Options
	if d.Tasks != 9 || o.Limit != 2 || o.Threads != 3 || o.Memory != 3<<30 || o.TimeLimit != 2*time.Minute || o.Request.GPUs != 2 {
		t.Errorf("got %d tasks with %+v", d.Tasks, o)
	}

	again, _ := defineHeader(t, dir, header, "", "local")
	if !reflect.DeepEqual(again.Request.Identity, d.Request.Identity) {
		t.Error("the same script would not resume its batch")
	}
}

func TestHeader_YieldsToVariablesAndFlags(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\n#SBATCH -p short -q low -t 5 --array 1-9\ntool\n"
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}

	environ := []string{"SBATCH_PARTITION=long", "SBATCH_TIMELIMIT=60", "SBATCH_ARRAY_INX=1-4"}
	d, err := defineIn(Input{Dir: dir, Environ: environ, Manager: named("local")}, "--sbatch-header --array=1-2", "job.sh")
	if err != nil {
		t.Fatal(err)
	}

	expect(t, "sbatch", strings.Join(d.Warnings, " "), "…--partition=long --qos=low")
	if limit := d.Request.Options.TimeLimit; limit != time.Hour || d.Tasks != 2 {
		t.Errorf("got %d tasks with a time limit of %v, want 2 with an hour", d.Tasks, limit)
	}
}

func TestHeader_TakesOptionsThatOnlyVariablesSet(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte("#!/bin/sh\n#SBATCH --mem 1G\ntool\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	environ := []string{"SBATCH_ARRAY_INX=1-4", "SBATCH_TIMELIMIT=60", "SBATCH_MEM_PER_CPU=5G", "SBATCH_EXPORT=NONE", "SBATCH_SIGNAL=USR1"}
	in := Input{Dir: dir, Environ: environ, Manager: named("local")}
	if _, err := defineIn(in, "--sbatch-header", "job.sh"); err == nil || !strings.Contains(err.Error(), "--skip-sbatch=export") {
		t.Errorf("got %v, want SBATCH_EXPORT to be refused", err)
	}

	d, err := defineIn(in, "--sbatch-header --skip-sbatch=export", "job.sh")
	if err != nil {
		t.Fatal(err)
	}
	if limit := d.Request.Options.TimeLimit; limit != time.Hour || d.Tasks != 4 {
		t.Errorf("got %d tasks with a time limit of %v, want 4 with an hour", d.Tasks, limit)
	}
	if memory := d.Request.Options.Memory; memory != 1<<30 {
		t.Errorf("got %d bytes of memory", memory)
	}
}

func TestHeader_TaskIDsFit31Bits(t *testing.T) {
	d, err := defineHeader(t, t.TempDir(), "-a 1-4000000 -o log-%j.%A", "", "")
	if err != nil {
		t.Fatal(err)
	}

	first, _ := strconv.Atoi(d.Request.JobID)
	for _, index := range []int{1, d.Tasks} {
		filled, _ := placeholder.Fill(d.Request.Spec, index, d.items.Row(index))
		spec, _, _ := msgp.ReadMapStrIntfBytes(filled, nil)
		id := strconv.Itoa(first + index - 1)
		expect(t, "variable", spec["env"].(map[string]any)["SLURM_JOB_ID"].(string), id)
		expect(t, "file", spec["stdout"].(string), "log-"+id+"."+d.Request.JobID)
	}

	for range 1000 {
		if id, _ := strconv.Atoi(newJobID()); id > math.MaxInt32-batch.MaxTasks {
			t.Fatalf("the tasks of job %d exceed 31 bits", id)
		}
	}
}

func TestHeader_GoesToSbatchOnSlurm(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ header, flags, want string }{
		{header: "-n 4 -d singleton --signal=USR1 -o %N", want: "sbatch JOB"},
		{header: "-a 0-8:2%3", want: "sbatch --array=0-8:2%3 JOB"},
		{header: "-a 0-8%3", flags: "--array 4,7 -j 5", want: "sbatch --array=4,7%5 JOB"},
		{header: "-a 1-2", flags: "--stdout l/{}.log", want: "sbatch --output=l/%a.log --array=1-2 JOB"},
		{header: "-D a --gres=gpu:v100:4", flags: "--dir /b --threads 2 --memory 1GiB --time-limit 90s --gpus 1",
			want: "sbatch --chdir=/b --cpus-per-task=2 --mem=1024 --time=2 --gres=gpu:v100:1 JOB"},
		{header: "--export=NONE", flags: "--env A=1", want: "sbatch --export=A JOB"},
		{header: "--export=ALL,B=2", flags: "--env A=1", want: "sbatch JOB"},
		{header: "-a 1-2", flags: "--env A={}", want: "usage: the elements of a Slurm array…"},
		{header: "-a 1-2", flags: "--stdout {#}.log", want: "usage: the elements of a Slurm array…"},
		{header: "-a 1-2", flags: "--stdout log", want: "usage: …would overwrite"},
		{header: "-a 1-5000000", want: "usage: …the limit for a job script"},
		{header: "--test-only", want: "usage: …--test-only; remove it"},
		{header: "-n 4", flags: "--skip-sbatch=ntasks", want: "usage: --skip-sbatch does not apply…"},
		{header: "-n 1", flags: "--grace-period 1s", want: "usage: --grace-period does not apply…"},
	} {
		got := outcome(defineHeader(t, dir, c.header, c.flags, "slurm"))
		expect(t, c.header, strings.ReplaceAll(got, dir+"/job.sh x", "JOB"), c.want)
	}

	for _, c := range [][3]string{ // header, command, outcome
		{"-J x", "bash job.sh {} ::: a b", "sbatch JOB a\nsbatch JOB b"},
		{"-o %j", "job.sh ::: a b", "sbatch JOB a\nsbatch JOB b"},
		{"-o log", "job.sh ::: a b", "usage: the jobs of all items would overwrite log…"},
		{"-a 1-2", "job.sh ::: a b", "usage: ::: cannot add items to a script…"},
		{"-J x", "srun -l job.sh a", "usage: …through srun; run: gdask -- job.sh a"},
	} {
		_, _ = defineHeader(t, dir, c[0], "", "slurm") // writes the script
		got := outcome(defineIn(Input{Dir: dir, Manager: named("slurm")}, "--sbatch-header", strings.Fields(c[1])...))
		expect(t, c[:2], strings.ReplaceAll(got, dir+"/job.sh", "JOB"), c[2])
	}
}
