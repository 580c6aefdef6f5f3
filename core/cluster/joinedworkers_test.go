package cluster

import (
	"testing"

	"github.com/gdask/gdask/sdk/scaling"
)

func TestDescribe_CapsMemory(t *testing.T) {
	const gib = 1 << 30
	worker := func(limit int64) scaling.Worker {
		return scaling.Worker{Address: "tcp://127.0.0.1:1", State: scaling.Running, MemoryLimit: limit}
	}

	// The first worker started alone and got all the memory. The next two got a third each.
	here := scaling.Pool{
		Manager:     localManagerName,
		Threads:     1,
		MemoryLimit: 24 * gib,
		Workers:     []scaling.Worker{worker(24 * gib), worker(8 * gib), worker(8 * gib)},
	}

	fixed := scaling.Pool{
		Manager:     localManagerName,
		Threads:     1,
		MemoryLimit: 2 * gib,
		Workers:     []scaling.Worker{worker(2 * gib), worker(0)},
	}

	elsewhere := scaling.Pool{Manager: "ssh", Threads: 1, MemoryLimit: 64 * gib, Workers: []scaling.Worker{worker(64 * gib)}}
	for _, tt := range []struct {
		pools     []scaling.Pool
		available int64
		want      string
	}{
		{[]scaling.Pool{here}, 24 * gib, "C(x, 'a', workers=3, threads=3, memory=24.00 GiB)"},
		{[]scaling.Pool{here}, 0, "C(x, 'a', workers=3, threads=3, memory=40.00 GiB)"},
		{[]scaling.Pool{fixed}, 24 * gib, "C(x, 'a', workers=2, threads=2, memory=4.00 GiB)"},
		{[]scaling.Pool{here, elsewhere}, 24 * gib, "C(x, 'a', workers=4, threads=4, memory=88.00 GiB)"},
	} {
		if got := describe("C", "x", "a", tt.pools, tt.available); got != tt.want {
			t.Errorf("got %s, want %s", got, tt.want)
		}
	}
}
