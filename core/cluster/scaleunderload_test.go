package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/scaling"
)

// largeStamp returns a large value that starts with the time at which it was computed.
var largeStamp = gdask.Func[[]byte]("clustertest.largestamp", func(n, size int) []byte {
	b := make([]byte, size)
	copy(b, fmt.Sprint(n, " ", time.Now().UnixNano()))
	return b
})

var lengthOf = gdask.Func[int]("clustertest.lengthof", func(b []byte, n int) int { return len(b) + n })

// Several clients scale a cluster concurrently while others compute large results. No
// result may be lost or recomputed.
func TestScale_UnderLoad(t *testing.T) {
	testprofile.EnablePolicies(t) // results must survive while tasks and replicas move
	if testing.Short() {
		t.Skip("takes long")
	}

	withMain(t)
	for _, manager := range []string{localManagerName, subprocessManagerName} {
		t.Run(manager, func(t *testing.T) { testScalingUnderLoad(t, manager) })
	}
}

func testScalingUnderLoad(t *testing.T, manager string) {
	const n, size = 30, 2 << 20
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(3*time.Minute))
	defer cancel()

	c, err := Local(ctx, withProfile(LocalOptions{Manager: manager, Workers: 3, Threads: 1, MemoryLimit: "512MiB"}))
	if err != nil {
		t.Fatal(err)
	}

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		t.Fatal(err)
	}

	large := make([]*gdask.Future[[]byte], n)
	for i := range large {
		large[i] = largeStamp.Submit(client, i, size)
	}

	before := gatherStamps(ctx, t, large)
	var clients sync.WaitGroup
	for i := range uint64(3) {
		random := rand.New(rand.NewPCG(1, i))
		clients.Go(func() {
			other, err := gdask.NewClient(ctx, c, gdask.ClientOptions{NotDefault: true})
			if err != nil {
				t.Error(err)
				return
			}
			defer func() { _ = other.Close() }()

			for range 2 {
				if err := other.Admin().Scale(ctx, "", scaling.Target{Workers: 1 + random.IntN(4)}); err != nil {
					t.Error(err)
				}

				for j, f := range large {
					if got, err := lengthOf.Submit(client, f, j).Result(ctx); err != nil || got != size+j {
						t.Errorf("task %d: %d, %v", j, got, err)
						return
					}
				}
			}
		})
	}

	clients.Wait()
	if err := c.Scale(1); err != nil {
		t.Fatal(err)
	}
	if err := c.Settled(ctx); err != nil {
		t.Error(err)
	}
	if after := gatherStamps(ctx, t, large); !slices.Equal(before, after) {
		t.Errorf("results were computed again:\n%q\n%q", before, after)
	}
	if err := client.Close(); err != nil {
		t.Error(err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

// gatherStamps returns the timestamp prefix of each large value.
func gatherStamps(ctx context.Context, t *testing.T, fs []*gdask.Future[[]byte]) (stamps []string) {
	t.Helper()

	values, err := gdask.Gather(ctx, fs)
	if err != nil {
		t.Fatal(err)
	}

	for _, b := range values {
		stamps = append(stamps, string(b[:32]))
	}
	return stamps
}
