package slurm

import (
	"slices"
	"testing"
)

func TestParseHeader_ReadsWhatSbatchReads(t *testing.T) {
	for script, want := range map[string][]Directive{
		"#SBATCH -Hc4 --part long":              {{Name: "hold"}, {Name: "cpus-per-task", Value: "4"}, {Name: "partition", Value: "long"}},
		"#SBATCH --comment='a -c 2' # -t 5":     {{Name: "comment", Value: "a -c 2"}},
		`#SBATCH -J my\ job\#1`:                 {{Name: "job-name", Value: "my job#1"}},
		"#SBATCH --exclusive -t 5":              {{Name: "exclusive"}, {Name: "time", Value: "5"}},
		"#SBATCH --tres-per-task=gres/gpu:1":    {{Name: "tres-per-task", Value: "gres/gpu:1"}},
		"  #SBATCH -c2\n#SBATCH\t-t5":           {{Name: "time", Value: "5"}},
		"#!/bin/sh\nmodule load x\n#SBATCH -c2": nil,
	} {
		if got := ParseHeader(script); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", script, got, want)
		}
	}
}
