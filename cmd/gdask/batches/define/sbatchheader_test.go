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

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

func defineHeader(t *testing.T, dir, header, flags, manager string) (*Definition, error) {
	t.Helper()
	script := "#!/bin/bash -l\n\n#SBATCH " + header + "\ntool\n#SBATCH --too-late\n"
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	return defineIn(Input{Dir: dir, Manager: func() string { return manager }}, "--sbatch-header "+flags, "job.sh", "x")
}

func TestHeader_TranslatesOrRefuses(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ header, flags, manager, want string }{
		{header: `-a 3 -J "my fit" -o %x.%a%% # -e other`, want: "RUN >'my fit.3%' 2>&1"},
		{header: "--array 1-9 --out=o%a --error e%a -i in", flags: "--array 5", want: "RUN <in >o5 2>e5"},
		{header: "-N1 -n 1 --export=ALL -D sub", want: "(cd " + dir + "/sub && RUN)"},
		{header: "-n 4 --mail-type=END -o %N", want: "usage: …--ntasks=4 --output=%N " +
			"(file names can have only %A, %a, %j, %u and %x; --stdout and --stderr replace them); " +
			"to run without them, add --skip-sbatch=ntasks,output"},
		{header: "--mail-type=END --mail-user=me", want: "warning: no mail is sent for --mail-type=END…\nRUN"},
		{header: "--mail-type=NONE --mail-user=me", want: "RUN"},
		{header: "--mail-type=END -o %N", flags: "--skip-sbatch=mail-type --stdout=o", want: "RUN >o 2>&1"},
		{header: "--signal=B:USR1@50 --open-mode=append -a 1-2 -o log", want: "RUN >log 2>&1\nRUN >log 2>&1"},
		{header: "--open-mode=append -a 3", want: "warning: with --open-mode=append, the output goes to slurm-%A_%a.out…_3.out 2>&1"},
		{header: "--signal=R:USR1 --open-mode=new", want: "usage: …--open-mode=new --signal=R:USR1"},
		{header: "--mem=0 -t soon", want: "usage: …--mem=0 --time=soon"},
		{header: "-p long", want: "usage: the #SBATCH options --partition=long need --cluster slurm…"},
		{header: "-p long", manager: "local", want: "warning: the #SBATCH options --partition=long do not apply to --cluster local\nRUN"},
	} {
		got := outcome(defineHeader(t, dir, c.header, c.flags, c.manager))
		expect(t, c.header, strings.ReplaceAll(got, "/bin/bash -l "+dir+"/job.sh x", "RUN"), c.want)
	}
}

func TestHeader_SetsOptions(t *testing.T) {
	const header = "-a 1-9%2 -c2 --mem-per-cpu=1G -t 1:30 --gres=gpu:a100:2 --exclusive -q long -o %A_%a"
	dir := t.TempDir()
	d, err := defineHeader(t, dir, header, "--threads 3", "slurm")
	if err != nil {
		t.Fatal(err)
	}

	o := d.Request.Options
	if d.Tasks != 9 || o.Limit != 2 || o.Threads != 3 || o.Memory != 3<<30 || o.TimeLimit != 2*time.Minute || o.Request.GPUs != 2 {
		t.Errorf("got %d tasks with %+v", d.Tasks, o)
	}
	expect(t, "sbatch", strings.Join(d.Sbatch, " "), "--exclusive --gres=gpu:a100:2 --qos=long")

	again, _ := defineHeader(t, dir, header, "", "slurm")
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
	d, err := defineIn(Input{Dir: dir, Environ: environ, Manager: func() string { return "slurm" }}, "--sbatch-header --array=1-2", "job.sh")
	if err != nil {
		t.Fatal(err)
	}

	expect(t, "sbatch", strings.Join(d.Sbatch, " "), "--partition=long --qos=low")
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
	in := Input{Dir: dir, Environ: environ, Manager: func() string { return "slurm" }}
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
	expect(t, "memory", d.jobVariables["SLURM_MEM_PER_NODE"], "1024")
	expect(t, "signal", d.jobVariables[command.SignalEnv], "")
}

func TestHeader_TaskIDsFit31Bits(t *testing.T) {
	d, err := defineHeader(t, t.TempDir(), "-a 1-100000000 -o log-%j.%A", "", "")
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
		if id, _ := strconv.Atoi(newJobID()); id > math.MaxInt32-d.Tasks {
			t.Fatalf("the tasks of job %d exceed 31 bits", id)
		}
	}
}

func TestStoredText_ReplacesOwnBashSource(t *testing.T) {
	for script, want := range map[string]string{
		`cd "${BASH_SOURCE[0]%/*}"; x=$BASH_SOURCE ${BASH_SOURCE[-1]}`: `cd "${0%/*}"; x=$0 ${0}`,
		"cat <<E; echo $BASH_SOURCE\n${BASH_SOURCE}\nE\n":              "cat <<E; echo $0\n${0}\nE\n",
		`echo '$BASH_SOURCE' ${BASH_SOURCE[1]}`:                        `echo '$BASH_SOURCE' ${BASH_SOURCE[1]}`,
	} {
		expect(t, script, storedText(script), want)
	}
}

func TestDefine_WarnsOfStepsThatMayLeaveTheirNode(t *testing.T) {
	for script, warns := range map[string]bool{
		"#!/bin/bash -l\nsrun tool":                     false,
		"#!/bin/sh\nsrun tool":                          false,
		"#!/bin/sh -l\nsrun tool":                       true,
		"#!/bin/bash\nmodule load x\nexec srun tool":    true,
		"#!/bin/bash\nmodule load x\nsrun a & kill $!":  true,
		"#!/bin/bash\n/usr/bin/srun tool":               true,
		"#!/bin/bash\n/usr/bin/srun --nodelist=$X tool": false,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "task"), []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}

		in := Input{Dir: dir, Environ: []string{"SLURM_JOB_ID=1", "SLURM_JOB_NUM_NODES=2"}, Manager: func() string { return "slurm-allocation" }}
		if got := outcome(defineIn(in, "", "./task")); strings.Contains(got, "first node") != warns {
			t.Errorf("%q: got %s", script, got)
		}
	}
}
