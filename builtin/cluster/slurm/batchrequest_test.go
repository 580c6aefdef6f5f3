package slurm

import (
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

func TestRequest_GPUs(t *testing.T) {
	for _, c := range []struct{ options, variable, want string }{
		{"", "", "--gres=gpu:2"},
		{"--gres=scratch:1", "", "--gres=scratch:1 --gres=scratch:1,gpu:2"},
		{"--gres=gpu:a100:2", "", "--gres=gpu:a100:2"},
		{"--gres=gpu:a100,scratch:1", "", "--gres=gpu:a100,scratch:1 --gres=gpu:a100:2,scratch:1"},
		{"--gres=gpumem:20g", "", "--gres=gpumem:20g --gres=gpumem:20g,gpu:2"},
		{"--gres=shard:gpu:4,gres/gpu:1", "", "--gres=shard:gpu:4,gres/gpu:1 --gres=shard:gpu:4,gres/gpu:2"},
		{"--gres=none", "", "--gres=none --gres=gpu:2"},
		{"--gpus-per-node=2", "", "--gpus-per-node=2"},
		{"-G1", "", "-G1 --gpus=2"},
		{"", "SBATCH_GRES=gpu:a100:2", ""},
		{"", "SBATCH_GPUS_PER_NODE=a100:1", "--gpus-per-node=a100:2"},
	} {
		r := Request{Environ: []string{c.variable}, GPUs: map[string]int{"": 2}}
		s := jobSettings{Options: strings.Fields(c.options)}
		r.applyTo(&s, clustermanager.Pool{})
		if got := strings.Join(s.Options, " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestRequest_OverridesSmallerOptions(t *testing.T) {
	r := Request{Threads: 4, Memory: 1 << 30, TaskTime: time.Hour}
	pool := clustermanager.Pool{Threads: 4, Memory: 1 << 30, TimeLimit: 2 * time.Hour}
	for directive, want := range map[string]string{
		"--mem=2G -c8 -t 1:00:00": "",
		"--mem=0":                 "",
		"--mem-per-cpu=200 -c8":   "",
		"--mem=500mb -c2 -t30":    "--cpus-per-task=4 --mem=1152 --time=120",
		"--mem-per-cpu=200M":      "--mem-per-cpu=288",
		"-G2 --cpus-per-gpu=1":    "--cpus-per-gpu=2",
	} {
		s := jobSettings{Prologue: []string{"#SBATCH " + directive}}
		r.applyTo(&s, pool)
		if got := strings.Join(s.Options, " "); got != want {
			t.Errorf("%s: got %q, want %q", directive, got, want)
		}
	}
}
