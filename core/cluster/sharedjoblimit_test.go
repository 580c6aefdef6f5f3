package cluster

import (
	"strconv"
	"testing"
)

func TestJobBudget_BoundsManyTenants(t *testing.T) {
	const maximum = 10
	for wanted, want := range map[int]int{1: maximum, 1000: maximum + maxTenants - 1} {
		budget := jobBudget{tenants: map[string]bool{}}
		total := 0
		for i := range 300 {
			tenant := strconv.Itoa(i)
			jobs := min(wanted, budget.available(tenant, maximum))
			budget.add(tenant, jobs, maximum)
			total += jobs
		}

		if total != want {
			t.Errorf("with %d wanted by each: got %d jobs, want %d", wanted, total, want)
		}
	}
}
