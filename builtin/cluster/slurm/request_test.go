package slurm

import (
	"strings"
	"testing"
)

func TestRequest_GPUs(t *testing.T) {
	for _, c := range []struct{ options, variable, want string }{
		{"", "", "--gres=gpu:2"},
		{"--gres=scratch:1", "", "--gres=scratch:1 --gres=scratch:1,gpu:2"},
		{"--gres=gpu:a100:2", "", "--gres=gpu:a100:2"},
		{"--gpus-per-node=2", "", "--gpus-per-node=2"},
		{"", "SBATCH_GRES=gpu:a100:2", ""},
	} {
		r := Request{Environ: []string{c.variable}, GPUs: map[string]int{"": 2}}
		s := jobSettings{Options: strings.Fields(c.options)}
		r.applyTo(&s, "")
		if got := strings.Join(s.Options, " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
