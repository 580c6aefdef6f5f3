//go:build unix

package gpus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

const twoGPUs = "GPU 0: NVIDIA A100 (UUID: GPU-aaaa)\nGPU 1: NVIDIA A100 (UUID: GPU-bbbb)\n"

func setListing(t *testing.T, text string) {
	t.Helper()

	original := listing
	listing = func() string { return text }
	t.Cleanup(func() { listing = original })
}

func TestVisible_CountsMIGInstances(t *testing.T) {
	const instances = "  MIG 1g.5gb Device 0: (UUID: MIG-cccc)\n  MIG 1g.5gb Device 1: (UUID: MIG-GPU-bbbb/1/0)\n"
	for text, want := range map[string]string{
		"No devices found.\n": "",
		twoGPUs:               "0 1",
		twoGPUs + instances:   "GPU-aaaa MIG-cccc MIG-GPU-bbbb/1/0",
	} {
		setListing(t, text)
		if got := strings.Join(Visible(nil), " "); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestOfJob_IgnoresOtherJobsDevices(t *testing.T) {
	setListing(t, twoGPUs)
	t.Setenv("SLURM_STEP_GPUS", "")
	for _, c := range []struct{ allocated, variable, want string }{
		{"", "", ""},
		{"1", "", "1"},
		{"2,3", "", "0 1"}, // Slurm hides the others
		{"1", cuda + "=0", "0"},
	} {
		t.Setenv("SLURM_JOB_GPUS", c.allocated)
		if got := strings.Join(OfJob([]string{c.variable}), " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestReserve_OverlapsAliasesAndSharing(t *testing.T) {
	t.Setenv("SLURM_JOB_ID", fmt.Sprint("test", os.Getpid()))
	setListing(t, twoGPUs)

	reserve := func(devices string, count int, exclusive bool, want string) *Reservation {
		t.Helper()

		r, err := Reserve(strings.Fields(devices), count, exclusive)
		if want == "" && errors.Is(err, ErrBusy) {
			return nil
		}
		if err != nil || strings.Join(r.Devices, " ") != want {
			t.Fatalf("%v of %s: got %v, %v, want %q", count, devices, r, err, want)
		}
		return r
	}

	owner := reserve("0 1", 1, true, "0")
	reserve("1 GPU-aa", 2, true, "")
	reserve("0", 1, false, "")

	first := reserve("0 1", 1, false, "1")
	second := reserve("0 1", 1, false, "1")

	first.Release()
	reserve("1", 1, true, "")
	second.Release()
	reserve("0 GPU-bbbb MIG-c/1/0", 2, true, "GPU-bbbb MIG-c/1/0").Release()
	owner.Release()

	for _, want := range []string{"0", "1", "0", "1", "0"} {
		t.Cleanup(reserve("0 1", 1, false, want).Release)
	}
	reserve("0 1", 2, false, "1 0").Release()
}

func TestAwait_WaiterGoesFirst(t *testing.T) {
	devices := []string{fmt.Sprint("test", os.Getpid())}
	holder, err := Reserve(devices, 1, true)
	if err != nil {
		t.Fatal(err)
	}

	waiter, err := Await(t.Context(), devices, 1, true, func() {
		holder.Release()

		ctx, cancel := context.WithCancel(t.Context())
		if _, err := Await(ctx, devices, 1, true, cancel); err == nil {
			t.Fatal("a later command got the device")
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	waiter.Release()
}

func TestSelect_Vendors(t *testing.T) {
	for environ, want := range map[string]string{
		"":                                 cuda + ":1",
		rocr + "=0,1":                      rocr + ":1",
		cuda + "=0,1 ZE_AFFINITY_MASK=0,1": cuda + ":1 ZE_AFFINITY_MASK:1",
	} {
		if got := fmt.Sprint(Select(strings.Fields(environ), []string{"1"})); got != "map["+want+"]" {
			t.Errorf("%q: got %s", environ, got)
		}
	}
}

func TestBindSteps_NarrowsOnlyTheWholeListOfItsJob(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("SLURM_JOB_ID", "7")
	binding, err := BindSteps(nil, []string{"0", "1"}, map[string]string{cuda: "1"})
	if err != nil {
		t.Fatal(err)
	}

	for step, want := range map[string]string{
		cuda + "=0,1":                       "export " + cuda + "=1\n",
		cuda + "=0":                         "",
		cuda + "=0,1 SLURM_JOB_ID=8":        "",
		cuda + "=0,1 SLURMD_NODENAME=other": "",
	} {
		prolog := exec.CommandContext(t.Context(), binding["SLURM_TASK_PROLOG"])
		prolog.Env = append(os.Environ(), "SLURM_GDASK_GPUS="+binding["SLURM_GDASK_GPUS"])
		prolog.Env = append(prolog.Env, strings.Fields(step)...)
		got, err := prolog.Output()
		if err != nil || string(got) != want {
			t.Errorf("%s: got %q, %v", step, got, err)
		}
	}

	if _, err := BindSteps([]string{"SLURM_TASK_PROLOG=/mine"}, []string{"0", "1"}, map[string]string{cuda: "1"}); err == nil {
		t.Error("the user's prolog was replaced")
	}
}
