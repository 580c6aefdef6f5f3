//go:build unix

package gpus

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestReserve_OverlapsAliasesAndFractions(t *testing.T) {
	t.Setenv("SLURM_JOB_ID", fmt.Sprint("test", os.Getpid()))
	original := installed
	installed = func() []string { return []string{"GPU-aaaa", "GPU-bbbb"} }
	t.Cleanup(func() { installed = original })

	reserve := func(devices string, amount float64, want string) *Reservation {
		t.Helper()

		r, err := Reserve(strings.Fields(devices), amount)
		if want == "" && errors.Is(err, ErrBusy) {
			return nil
		}
		if err != nil || strings.Join(r.Devices, " ") != want {
			t.Fatalf("%v of %s: got %v, %v, want %q", amount, devices, r, err, want)
		}
		return r
	}

	defer reserve("0 1", 1, "0").Release()
	reserve("1 GPU-aa", 2, "")

	first := reserve("0 1", 0.5, "1")
	second := reserve("0 1", 0.5, "1")
	reserve("0 1", 0.5, "")

	first.Release()
	reserve("1", 1, "")
	second.Release()
	reserve("0 GPU-bbbb MIG-c/1/0", 2, "GPU-bbbb MIG-c/1/0").Release()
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
