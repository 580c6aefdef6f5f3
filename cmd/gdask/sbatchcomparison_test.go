//go:build unix

package main

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

var (
	sbatchSeed    = flag.Uint64("sbatch-seed", 0, "seed of the scripts that are compared with sbatch")
	sbatchScripts = flag.Int("sbatch-scripts", 30, "number of those scripts")
)

// The ways to run a script.
const (
	underSbatch  = "sbatch"
	throughGDask = "gdask"
)

// awaitJobs is Bash code that waits for the jobs of all directories.
const awaitJobs = `
mine() { squeue --noheader --array "$@" -O 'workdir:500 ,jobid:20 ,arraytaskid:20 ,exit_code:20 ,reason:50' | grep "^$PWD/" | grep -v JobHeld; }
while [ "$(mine)" ]; do
  requeued=$(mine --states=pending | awk '$5 == "BeginTime" {print $2}')
  sleep 1 # a node refuses a job in the second in which it has killed that job's earlier run
  for id in $requeued; do scontrol update jobid=$id starttime=now; done # or it takes two minutes
done
`

// submitAll is Bash code that runs the script of each directory, and leaves its exit codes there.
var submitAll = map[string]string{
	underSbatch: `trap - EXIT
for dir in */; do (cd $dir && sbatch --quiet job* one "two words"); done` + awaitJobs + `
mine --states=all | while read -r dir _ index status _; do
  [ $index != N/A ] || index=0
  case $status in
    *:0) code=${status%:*} ;;
    *:*) code=$((128 + ${status#*:})) ;;
    *) code=$((status % 128 ? 128 + status % 128 : status / 256)) ;;
  esac
  dir=${dir%/sub}; echo $code >"$dir/facts/$index/exit code"
done`,
	throughGDask: `for dir in */; do
  (cd $dir && gdask submit --cluster slurm --name s${dir%/} --sbatch-header -- job* one "two words" >/dev/null 2>submit.log)
done` + awaitJobs + `
for dir in */; do gdask wait --timeout 8m s${dir%/}; gdask batches --json s${dir%/} >$dir/batch.json; done`,
}

// mayDiffer matches the variables that describe gdask, the submitting shell or one process.
var mayDiffer = regexp.MustCompile(`^(GDASK_\w+|OLDPWD|SHLVL|_|SLURM_TASK_PID|SLURM_JOB_(START_TIME|END_TIME|SLUID))$`)

// TestSlurm_ScriptsMatchSbatch runs generated scripts under sbatch and gdask.
func TestSlurm_ScriptsMatchSbatch(t *testing.T) {
	slurmtest.Start(t, 12, "FirstJobId=5500000", "MinJobAge=900")
	scripts := slices.DeleteFunc(generateScripts(*sbatchSeed, *sbatchScripts), func(s sampleScript) bool {
		_, err := exec.LookPath(cmp.Or(s.call.program, "sh"))
		if err != nil && os.Getenv("CI") != "" {
			t.Fatalf("%v; install the Debian packages openmpi-bin and mpich", err)
		}
		return err != nil
	})

	homes := map[string]string{}
	var group sync.WaitGroup
	for _, way := range []string{underSbatch, throughGDask} {
		cmd, home := prepareScripts(t, way, scripts)
		homes[way] = home
		group.Go(func() {
			output, _ := cmd.CombinedOutput() // the scripts' own exit codes are compared
			t.Logf("%s:\n%s", way, output)
		})
	}
	group.Wait()

	for i, s := range scripts {
		compareFacts(t, i, s, readFacts(t, homes[underSbatch], i), readFacts(t, homes[throughGDask], i))
	}
}

// prepareScripts writes the scripts into a new home directory, and returns the command that runs them.
func prepareScripts(t *testing.T, way string, scripts []sampleScript) (cmd *exec.Cmd, home string) {
	t.Helper()

	env, driver := jobScript(t, "cd $HOME/scripts\n"+submitAll[way])
	home = filepath.Dir(driver)
	for name, code := range startupFiles {
		writeIn(t, home, name, code+"\necho "+name+` >>"$SLURM_SUBMIT_DIR/startup.${SLURM_ARRAY_TASK_ID-0}"`+"\n")
	}

	mkdir := func(dir string) {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}

	// Debian lets only one MPI have the usual names.
	mkdir(home + "/bin")
	for name, program := range map[string]string{"mpirun": "mpirun.openmpi", "mpiexec": "mpiexec.mpich"} {
		writeIn(t, home, "bin/"+name, "#!/bin/sh\nexec "+program+` "$@"`)
	}

	for i, s := range scripts {
		dir := filepath.Join(home, "scripts", strconv.Itoa(i))
		mkdir(dir + "/sub")
		for name, text := range map[string]string{s.name(): s.text(), "body.sh": s.body, "library": train, "input": "line\n", "sub/input": "line\n"} {
			writeIn(t, dir, name, text)
		}
	}

	cmd = exec.CommandContext(t.Context(), "bash", driver)
	cmd.Env = slices.Concat(env, []string{"PATH=" + home + "/bin:" + os.Getenv("PATH"), "LC_ALL=C", "DASK_ROOT_CONFIG=/none"})
	return cmd, home
}

var (
	anyJobID  = regexp.MustCompile(`(?:\b|job)55\d{5}(\b|_)`)
	inputFile = regexp.MustCompile(`^(job(\.\w+)?|body\.sh|library|(sub/)?input)$`)
	anyNode   = regexp.MustCompile(`node\d+`)

	// Slurm reports the end of a job in its output, and Bash the end of a child and that it has no terminal.
	systemMessage = regexp.MustCompile(`(?m)^(slurmstepd|\[\d{4}-|srun: |bash: cannot set terminal|.*(Terminated|Killed)).*\n`)
	traceLine     = regexp.MustCompile(`(?m)^\++ .*\n`)
)

// readFacts returns what a script's tasks have recorded or left behind, without the IDs and names that differ between any two runs.
func readFacts(t *testing.T, home string, number int) map[string]string {
	t.Helper()

	dir := filepath.Join(home, "scripts", strconv.Itoa(number))
	values := map[string][]string{}
	add := func(fact, value string) {
		value = anyJobID.ReplaceAllString(strings.ReplaceAll(value, home, "~"), "ID$1")
		values[fact] = append(values[fact], anyNode.ReplaceAllString(value, "NODE"))
	}

	ids := map[string]bool{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}

		data, err := os.ReadFile(filepath.Join(dir, name))
		text := string(data)
		task, fact := path.Split(strings.TrimPrefix(name, "facts/"))

		switch {
		case name == "batch.json":
			addExitCodes(t, data, add)
		case name == "submit.log":
			values[name] = []string{text}
		case !strings.HasPrefix(name, "facts/"):
			addFile(name, text, add)
		case fact == "variables":
			for variable := range strings.SplitSeq(strings.TrimSuffix(text, "\x00"), "\x00") {
				name, value, _ := strings.Cut(variable, "=")
				if name != "NAME" { // the script has passed on $0
					add(name, task+value)
				}
			}
		case fact == "ID":
			for id := range strings.Lines(text) {
				ids[id] = true
			}
		case fact == "log":
			values[fact] = append(values[fact], text)
		default:
			add(strings.ReplaceAll(fact, "|", "/"), task+text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	add("SLURM_JOB_ID", fmt.Sprint(len(ids), " distinct IDs"))

	facts := map[string]string{}
	for fact, all := range values {
		facts[fact] = strings.Join(slices.Sorted(slices.Values(all)), " | ")
	}
	return facts
}

// addFile records a file that is not a fact. The lines of tasks that share a file can be in any order.
func addFile(name, text string, add func(fact, value string)) {
	text = traceLine.ReplaceAllString(systemMessage.ReplaceAllString(text, ""), "")

	switch base := path.Base(name); {
	case strings.HasPrefix(base, "startup."):
		add("startup files", name+": "+text)
	case base == "shared":
		add("output files", name+": "+strings.Join(slices.Sorted(strings.Lines(text)), ""))
	case !inputFile.MatchString(name):
		add("output files", name+": "+text)
	}
}

func addExitCodes(t *testing.T, data []byte, add func(fact, value string)) {
	t.Helper()

	var batches []struct {
		Tasks []struct {
			Item     []string
			ExitCode int `json:"exit_code"`
		} `json:"task_list"`
	}
	if err := json.Unmarshal(data, &batches); err != nil { // the script was refused
		return
	}
	for _, task := range batches[0].Tasks {
		add("exit code", fmt.Sprintf("%s/%d\n", append(task.Item, "0")[0], task.ExitCode))
	}
}

func compareFacts(t *testing.T, number int, s sampleScript, want, got map[string]string) {
	t.Helper()

	if want["directory"] == "" || want["exit code"] == "" {
		t.Errorf("script %d did not run under sbatch:\n%s", number, s.text())
		return
	}

	var problems []string
	facts := slices.Concat(slices.Collect(maps.Keys(want)), slices.Collect(maps.Keys(got)))
	for _, fact := range slices.Compact(slices.Sorted(slices.Values(facts))) {
		if want[fact] != got[fact] && fact != "log" && fact != "submit.log" && !mayDiffer.MatchString(fact) {
			problems = append(problems, fmt.Sprintf("%s: sbatch has %q, and gdask %q", fact, want[fact], got[fact]))
		}
	}

	if problems != nil {
		t.Errorf("script %d:\n%s\n\n%s\n%s\n%s", number, strings.Join(problems, "\n"), s.text(), got["submit.log"], got["log"])
	}
}
