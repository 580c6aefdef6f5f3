package slurm

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// sbatch rejects some combinations, such as --mem with --mem-per-cpu.
func TestOptions_UserOverrides(t *testing.T) {
	const tasks, cpus, memory, limit, partition = "--ntasks=1", "--cpus-per-task=4", "--mem=2253M", "--time=60", "--partition=main"
	for name, c := range map[string]struct {
		settings  jobSettings
		variables map[string]string
		left      []string // gdask's own options that remain
	}{
		"none": {left: []string{tasks, cpus, memory, limit, partition}},
		"others": {
			settings: jobSettings{Options: []string{"--gres=gpu:1", "--mem-bind=local", "--time-min=10",
				"--tres-per-task=gres/gpu:1", "-Q"}},
			left: []string{tasks, cpus, memory, limit, partition},
		},
		"memory":    {settings: jobSettings{Options: []string{"--mem=0"}}, left: []string{tasks, cpus, limit, partition}},
		"two words": {settings: jobSettings{Options: []string{"--mem 4G"}}, left: []string{tasks, cpus, limit, partition}},
		"memory by CPU": {
			settings: jobSettings{Options: []string{"--mem-per-cpu=2G"}},
			left:     []string{tasks, cpus, limit, partition},
		},
		"memory by GPU": {
			settings: jobSettings{Options: []string{" --mem-per-gpu 2G"}},
			left:     []string{tasks, cpus, limit, partition},
		},
		"shortened": {
			settings: jobSettings{Options: []string{"--mem-per-c=2G", "--part=x"}},
			left:     []string{tasks, cpus, limit},
		},
		"letter and value": {settings: jobSettings{Options: []string{"-c4", "-t 10", "-px"}}, left: []string{tasks, memory}},
		"several letters":  {settings: jobSettings{Options: []string{"-HOn2"}}, left: []string{cpus, memory, limit, partition}},
		"CPUs by GPU": {
			settings: jobSettings{Options: []string{"--cpus-per-gpu=2"}},
			left:     []string{tasks, memory, limit, partition},
		},
		"CPUs as TRES": {
			settings: jobSettings{Options: []string{"--tres-per-task=gres/gpu:1,cpu:2"}},
			left:     []string{tasks, memory, limit, partition},
		},
		"letters of values": {
			settings: jobSettings{Options: []string{"-Jtest", "-wnode-c4", "--comment=--mem=0"}},
			left:     []string{tasks, cpus, memory, limit, partition},
		},
		"lines for sbatch": {
			settings: jobSettings{Prologue: []string{"#SBATCH --gres=gpu:1 --mem-per-cpu 2G\n#SBATCH -t 10", "# CUDA", "module load cuda", "#SBATCH -c4"}},
			left:     []string{tasks, cpus, partition},
		},
		"variables": {
			variables: map[string]string{"SBATCH_MEM_PER_CPU": "2G", "SBATCH_TIMELIMIT": "10", "SBATCH_PARTITION": "x"},
			left:      []string{tasks, cpus, memory, limit, partition}, // sbatch then ignores the variables
		},
	} {
		t.Run(name, func(t *testing.T) {
			for name, value := range c.variables {
				t.Setenv(name, value)
			}

			c.settings.Partition = "main"

			pool := clustermanager.Pool{ID: "p", Threads: 4, Memory: 2<<30 + 1, TimeLimit: time.Hour}
			args := submission{pool: pool, jobs: []clustermanager.Job{{ID: "job-1"}}, settings: c.settings}.arguments()
			var left []string
			for _, own := range []string{tasks, cpus, memory, limit, partition} {
				if slices.Contains(args, own) {
					left = append(left, own)
				}
			}

			if !slices.Equal(left, c.left) {
				t.Errorf("left are %q, want %q, in %q", left, c.left, args)
			}
		})
	}
}

func TestOptions_RejectsReserved(t *testing.T) {
	for _, o := range []string{"--array=1-3", "-a1-3", "--arr 1-3", "-oout", "-Qo out", "--err=x", "--job=mine",
		"-Jmine", "--export=NONE", "--export-file=x", "-W", "-HW", "--wrap=true", "--requeue"} {
		c := config{Options: []string{o}}
		if err := c.check(); err == nil || !strings.Contains(err.Error(), "is reserved by gdask") {
			t.Errorf("%q: %v", o, err)
		}
	}

	for text, want := range map[string]string{
		`{"options": ["--mem", "4G"]}`: `"4G" is not an sbatch option; options start with -, as in --gres=gpu:1; ` +
			`if it is the value of the previous option, write "--mem 4G"`,
		`{"pools": {"gpu": {"options": ["-Mfar"]}}}`: "pools.gpu: options: the Slurm cluster cannot be set per pool",
	} {
		if err := New().Validate([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// siteWithTwoClusters holds fake Slurm commands for the clusters "here" and "far". Each
// cluster stores its jobs in a file named after it.
var siteWithTwoClusters = map[string]string{
	"sbatch": `cluster=${SLURM_CLUSTERS:-${SBATCH_CLUSTERS:-here}}
while [ $# -gt 0 ]; do
	case $1 in
	-M | --clusters) cluster=$2; shift ;;
	-M*) cluster=${1#-M} ;;
	--clusters=*) cluster=${1#*=} ;;
	--job-name=*) name=${1#*=} ;;
	esac
	shift
done
echo "7|RUNNING|0:0|NONE|n1|None|7|0|1|$name|(null)|" >>"$SITE/${cluster%%,*}"`,
	"squeue": `case " $* " in *" --noheader "*) quiet=yes ;; esac
for cluster in $(echo "${SLURM_CLUSTERS:-here}" | tr , ' '); do
	[ "$quiet" ] || [ -z "$SLURM_CLUSTERS" ] || printf 'CLUSTER: %s\nJOBID|STATE|EXIT_CODE|END_TIME|EXEC_HOST|REASON|NAME|\n' "$cluster"
	cat "$SITE/$cluster" 2>/dev/null
done
true`,
	"scancel": `[ "$*" = "--quiet 7" ] && rm "$SITE/${SLURM_CLUSTERS:-here}"`,
}

func TestOptions_SelectCluster(t *testing.T) {
	for name, c := range map[string]struct {
		options   []string
		variables map[string]string
		want      string
	}{
		"none":                {want: "here"},
		"variable of sbatch":  {variables: map[string]string{"SBATCH_CLUSTERS": "far"}, want: "far"},
		"variable of all":     {variables: map[string]string{"SLURM_CLUSTERS": "far"}, want: "far"},
		"both variables":      {variables: map[string]string{"SLURM_CLUSTERS": "far", "SBATCH_CLUSTERS": "here"}, want: "far"},
		"letter":              {options: []string{"-M far"}, variables: map[string]string{"SLURM_CLUSTERS": "here"}, want: "far"},
		"option":              {options: []string{"--clusters=far"}, want: "far"},
		"the first available": {options: []string{"-Mfar,here"}, want: "far"},
	} {
		t.Run(name, func(t *testing.T) {
			site := t.TempDir()
			t.Setenv("SITE", site)
			t.Setenv("PATH", site+":"+os.Getenv("PATH"))

			for name, script := range siteWithTwoClusters {
				if err := os.WriteFile(filepath.Join(site, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
					t.Fatal(err)
				}
			}

			for name, value := range c.variables {
				t.Setenv(name, value)
			}

			m, err := newManager(&config{Options: c.options, LogDirectory: noLogs})
			if err != nil {
				t.Fatal(err)
			}

			pool := clustermanager.Pool{ID: "gdask-1", Command: []string{"/bin/true"}}
			jobs := []clustermanager.Job{{ID: "job-1"}}
			if err := errors.Join(m.Submit(t.Context(), pool, jobs), m.Submit(t.Context(), pool, jobs)); err != nil { // the second call finds the job
				t.Fatal(err)
			}

			// Another cluster may have a job with the same ID.
			other := filepath.Join(site, map[string]string{"far": "here", "here": "far"}[c.want])
			if err := os.WriteFile(other, []byte("7|RUNNING|0:0|NONE|n1|None|7|0|1|another|(null)|\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			if list, err := m.List(t.Context(), pool.ID); err != nil || len(list) != 1 ||
				list[0].State != clustermanager.Running {
				t.Errorf("the jobs are %+v, %v", list, err)
			}
			if err := m.Cancel(t.Context(), pool.ID, []string{"job-1"}, time.Second); err != nil {
				t.Error(err)
			}
			if _, err := os.Stat(filepath.Join(site, c.want)); err == nil {
				t.Error("the job runs on")
			}
			if _, err := os.Stat(other); err != nil {
				t.Error("a job of another cluster has ended")
			}
		})
	}
}
