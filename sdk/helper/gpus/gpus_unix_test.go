//go:build unix

package gpus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestReserve_OverlapsAliasesAndSharing(t *testing.T) {
	t.Setenv("SLURM_JOB_ID", fmt.Sprint("test", os.Getpid()))
	original := installed
	installed = func() []string { return []string{"GPU-aaaa", "GPU-bbbb"} }
	t.Cleanup(func() { installed = original })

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
