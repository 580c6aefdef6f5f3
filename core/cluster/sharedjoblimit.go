package cluster

import (
	"math"
	"time"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/scaling"
)

// maxTenants is the number of tenants in a family that can count on one job each.
const maxTenants = 10

const sharedLimitReason = "other batches use the maximum number of jobs; to raise it, use -j or `gdask adapt`"

// Sharing keeps the number of jobs from growing with the number of [Groups].
type Sharing struct {
	// Family names the groups whose remote pools of the same name share one maximum. "" shares nothing.
	Family string

	// Tenant names the groups that together get one job even above the maximum, so that they need not
	// wait for another tenant's long batch.
	Tenant string
}

// familyKey is equal for pools that share a maximum.
func (s *poolSettings) familyKey() string {
	if s.sharing.Family == "" || s.onThisMachine() {
		return s.Name
	}
	return s.sharing.Family + "/" + s.configuredName()
}

// sharedOptions returns adaptive options with the pool's maximum, or nil if it was scaled to zero.
func (p *workerPool) sharedOptions() *scaling.Adaptive {
	if current := p.adaptive(); current != nil {
		o := *current
		o.Minimum = 0
		o.MinimumCores = 0
		o.MinimumMemory = 0
		return &o
	}

	if n := p.snapshot().Target; n > 0 {
		return &scaling.Adaptive{Maximum: n, TargetDuration: time.Millisecond}
	}
	return nil
}

// joinFamily gives a new pool the maximum of its family, whose pools then keep no idle jobs.
func (s *poolSettings) joinFamily(pools []*workerPool) {
	for _, p := range pools {
		if o := p.sharedOptions(); o != nil && p.spec().familyKey() == s.familyKey() {
			s.sharedAdapt = o
			_ = p.adapt(o) // they are its own options
			return
		}
	}
}

// scaleFamily passes p's maximum to the other pools of its family, unless name includes the group.
func (p *workerPool) scaleFamily(name string, pools []*workerPool) error {
	o := p.sharedOptions()
	for _, other := range pools {
		if other == p || state.GroupOf(name) != "" || other.spec().familyKey() != p.spec().familyKey() {
			continue
		}

		if o == nil {
			other.scaleManually(pool.Scale{Reason: "manually scaled to 0"})
		} else if err := other.adapt(o); err != nil {
			return err
		}
	}
	return nil
}

// jobBudget divides a family's maximum among its adaptive pools during one load check.
type jobBudget struct {
	used    float64 // fraction of the maximum, which depends on the size of jobs if it is given in cores
	tenants map[string]bool
}

// add counts jobs of a pool with the given maximum.
func (b *jobBudget) add(tenant string, jobs, maximum int) {
	if jobs > 0 && maximum > 0 {
		b.used += float64(jobs) / float64(maximum)
		b.tenants[tenant] = true
	}
}

// available returns how many jobs a pool with the given maximum may add.
func (b *jobBudget) available(tenant string, maximum int) int {
	jobs := max(int(math.Floor((1-b.used)*float64(maximum)+1e-6)), 0)
	if !b.tenants[tenant] && len(b.tenants) < maxTenants {
		return max(jobs, 1)
	}
	return jobs
}

// shareJobs lowers the loads to what the families' maximums allow. Earlier pools are served first.
func shareJobs(pools []*workerPool, described []state.WorkerPool, loads []state.PoolLoad) {
	budgets := map[string]*jobBudget{}
	for i, p := range pools {
		key := p.spec().familyKey()
		if budgets[key] == nil {
			budgets[key] = &jobBudget{tenants: map[string]bool{}}
		}

		// Jobs that are never released, or that fail to start, must not keep other pools waiting.
		snapshot := p.snapshot()
		jobs := snapshot.Target
		if snapshot.BackingOff {
			jobs = len(snapshot.Workers)
		}
		if o := p.adaptive(); o != nil && !described[i].Paused {
			budgets[key].add(p.spec().sharing.Tenant, jobs-o.Minimum, described[i].Maximum)
		}
	}

	for i, p := range pools {
		if p.adaptive() == nil {
			p.awaitsFamily = false
			continue
		}

		budget := budgets[p.spec().familyKey()]
		tenant := p.spec().sharing.Tenant
		maximum := described[i].Maximum
		target := p.snapshot().Target

		allowed := min(target+budget.available(tenant, maximum), maximum)
		p.awaitsFamily = allowed == 0 && maximum > 0

		granted := min(loads[i].Workers, float64(allowed))
		budget.add(tenant, int(math.Ceil(granted))-target, maximum)
		if allowed < maximum {
			loads[i].Workers = granted
		}
	}
}
