package cluster

import (
	"testing"

	"github.com/gdask/gdask/core/machine"
)

func TestPlan_ReviseAppliesMemoryLimit(t *testing.T) {
	m := machine.Capacity{Cores: 8, Memory: 8 << 30}
	current, err := newPlan(LocalOptions{Workers: 2, MemoryLimit: "1GiB"}, m)
	if err != nil {
		t.Fatal(err)
	}

	for limit, want := range map[string]int64{
		"2GiB": 2 << 30,
		"0":    0,
		"":     4 << 30, // an even share of the machine
	} {
		revised, err := current.revise(&LocalOptions{Workers: 2, MemoryLimit: limit}, m)
		if err != nil {
			t.Fatal(err)
		}
		if got := revised.pools[0].worker.MemoryLimit; got != want {
			t.Errorf("after a reload with the limit %q, each worker has %d bytes, want %d", limit, got, want)
		}
	}
}
