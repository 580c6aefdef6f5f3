package programs

import (
	"fmt"
	"sync"
	"testing"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/program"
)

// BenchmarkProgramForManyMachines measures 20 machines fetching the test executable
// concurrently.
func BenchmarkProgramForManyMachines(b *testing.B) {
	id, err := program.Self()
	if err != nil {
		b.Fatal(err)
	}

	c := newCluster(b, options.Programs{})
	c.addClient("a")

	for i := 0; b.Loop(); i++ {
		var machines sync.WaitGroup
		for j := range 20 {
			machines.Go(func() {
				if _, err := c.open(fmt.Sprintf("worker-%d-%d", i, j), id); err != nil {
					b.Error(err)
				}
			})
		}
		machines.Wait()
	}
}
