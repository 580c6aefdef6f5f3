//go:build unix

package slurm

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/clustermanager"
)

func TestAllocation_RequestsGPUsOfEachNode(t *testing.T) {
	const scontrol = `#!/bin/sh
if [ "$2" = hostnames ]; then echo "$3" | tr , '\n'; exit; fi
echo "JobId=8 ArrayJobId=7 ArrayTaskId=1
     Nodes=other CPU_IDs=0 Mem=256 GRES=gpu:1(IDX:0)

JobId=7 ArrayJobId=7 ArrayTaskId=2
     Nodes=a CPU_IDs=0 Mem=256 GRES=gpu:a100:2(IDX:0,2),gpu:1g.5gb:1(IDX:3),gpumem:9(CNT:9)
     Nodes=b,c CPU_IDs=0 Mem=256 GRES=gpu:2(IDX:0-1)
   $REQUEST"
`
	site := t.TempDir()
	if err := os.WriteFile(filepath.Join(site, "scontrol"), []byte(scontrol), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", site+":"+os.Getenv("PATH"))
	t.Setenv("SLURM_JOB_ID", "7")

	if got := AllocatedGPUs(t.Context(), os.Getenv); got != 2 {
		t.Errorf("got %d GPUs on every node, want 2", got)
	}

	for _, c := range []struct{ request, option, want string }{
		{"TresPerJob=gres:gpu:7", "--label", "map[a:3 b:2 c:2]"},
		{"TresPerJob=gres:gpu:7", "-G1", "map[]"},
		{"TresPerNode=gres/gpu:2", "--label", "map[]"},
	} {
		t.Setenv("REQUEST", c.request)
		a := &allocation{job: "7", config: &allocationConfig{Options: []string{c.option}}}
		gpus, err := a.gpusToRequest(t.Context())
		if err != nil || fmt.Sprint(gpus) != c.want {
			t.Errorf("%+v: got %v, %v", c, gpus, err)
		}

		command := a.throughSrun(clustermanager.Pool{}, "a", gpus["a"], "").Command
		if slices.Contains(command, "--gpus=3") != (len(gpus) > 0) {
			t.Errorf("%+v: got %q", c, command)
		}
	}
}
