package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/requests/batches"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	groupCheckInterval = 2 * time.Second
	groupIdleTimeout   = 30 * time.Second // until a group without work is stopped
	groupRetryDelay    = 30 * time.Second // after a group has failed to start
	groupStartTimeout  = 2 * time.Minute
)

// Groups configures a cluster without fixed pools. It starts a group of pools for the
// batches that name it, and stops the group when they have finished.
type Groups struct {
	Load func(name string) (Group, error)

	// Default is the group for batches that name none. The names of its pools have no prefix. With
	// StartDefault, it starts with the cluster.
	Default      string
	StartDefault bool
}

// Group configures one group of pools.
type Group struct {
	Options LocalOptions // of the scheduler's options, only its host applies
	Sharing Sharing
	Explain func(error) error // rewrites errors that name the options
}

// poolGroups adds the pools of a plan to the agent for as long as batches need them.
type poolGroups struct {
	*Groups
	agent     *agent
	scheduler *scheduler.Scheduler

	lock     chan struct{} // guards the fields below; held during startup, and while a group starts or stops
	running  map[string]*pluginSet
	usedAt   map[string]time.Time
	failedAt map[string]time.Time
	order    []string        // the running groups, oldest first
	needed   map[string]bool // see BatchGroups
	latest   string          // the group of the latest submit
}

func newPoolGroups(a *agent, groups *Groups, s *scheduler.Scheduler) *poolGroups {
	g := &poolGroups{
		Groups:    groups,
		agent:     a,
		scheduler: s,
		lock:      make(chan struct{}, 1),
		running:   map[string]*pluginSet{},
		usedAt:    map[string]time.Time{},
		failedAt:  map[string]time.Time{},
	}
	g.lock <- struct{}{} // released by run
	return g
}

var _ batches.GroupStarter = clientPools{}

// DefaultGroup implements batches.GroupStarter.
func (c clientPools) DefaultGroup() string {
	if c.groups == nil {
		return ""
	}
	return c.groups.Default
}

// StartGroup implements batches.GroupStarter.
func (c clientPools) StartGroup(ctx context.Context, name string) error {
	if c.groups == nil {
		return nil
	}

	g := c.groups
	return g.withLock(ctx, func() error {
		err := g.use(c.ctx, name) //nolint:contextcheck // Close aborts it
		if err != nil || g.latest == name {
			return err
		}

		g.latest = name
		if g.needed, err = g.scheduler.BatchGroups(ctx); err != nil {
			return err
		}
		g.needed[name] = true
		return g.apply(ctx)
	})
}

// BatchGroups returns the groups of all stored batches, and for each whether a batch needs it now.
// The cluster must use [Groups].
func (a *agent) BatchGroups(ctx context.Context) (map[string]bool, error) {
	return a.groups.scheduler.BatchGroups(ctx)
}

func (g *poolGroups) withLock(ctx context.Context, fn func() error) error {
	select {
	case g.lock <- struct{}{}:
		defer func() { <-g.lock }()
		return fn()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// restore starts the groups that have work, or jobs from before a restart.
func (g *poolGroups) restore(ctx context.Context) error {
	if j := g.agent.journal; j != nil {
		previous := slices.Clone(j.previous)

		// Until the default group has started, its workers look like ones that were added by hand.
		slices.SortFunc(previous, func(a, b savedPool) int {
			return strings.Compare(state.GroupOf(a.Name), state.GroupOf(b.Name))
		})
		for _, old := range previous {
			if len(old.jobs) > 0 && !StartsHere(old.Manager) {
				g.useOrReport(ctx, old.Group)
			}
		}
	}

	if err := g.reconcile(ctx); err != nil || !g.StartDefault {
		return err
	}
	return g.use(ctx, g.Default)
}

// run starts and stops groups until the cluster closes. It then keeps the lock, so that no group
// starts during shutdown.
func (g *poolGroups) run() {
	<-g.lock
	defer func() { g.lock <- struct{}{} }()

	ctx := g.agent.ctx
	for wait.Sleep(ctx, groupCheckInterval) == nil {
		_ = g.withLock(ctx, func() error { return g.reconcile(ctx) }) // fails only during shutdown
	}
}

// reconcile starts the groups that batches need, and stops idle ones. The latest stays for the next batch.
func (g *poolGroups) reconcile(ctx context.Context) error {
	needed, err := g.scheduler.BatchGroups(ctx)
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(needed)) {
		if needed[name] {
			g.useOrReport(ctx, name)
		}
	}

	for name := range g.running {
		if !needed[name] && name != g.latest && len(g.running) > 1 && time.Since(g.usedAt[name]) > groupIdleTimeout {
			g.stop(ctx, name)
		}
	}

	g.needed = needed
	return g.apply(ctx)
}

func (g *poolGroups) useOrReport(ctx context.Context, name string) {
	if time.Since(g.failedAt[name]) < groupRetryDelay {
		return
	}

	if err := g.use(ctx, name); err != nil && ctx.Err() == nil {
		g.failedAt[name] = time.Now()
		g.scheduler.SetGroupProblem(name, fmt.Sprintf("%v; trying again every %v", err, groupRetryDelay))
		g.agent.log.Warn("failed to start the pools of a batch", "group", name, "error", err)
	}
}

// use starts a group unless it is running.
func (g *poolGroups) use(ctx context.Context, name string) error {
	if g.running[name] == nil {
		config, err := g.Load(name)
		if err == nil {
			err = config.Explain(g.start(ctx, name, config))
		}
		if err != nil {
			g.stop(ctx, name)
			return fmt.Errorf("cannot start the batch's workers: %w", err)
		}

		delete(g.failedAt, name)
		g.scheduler.SetGroupProblem(name, "")
	}

	g.usedAt[name] = time.Now()
	return nil
}

func (g *poolGroups) start(ctx context.Context, name string, config Group) error {
	ctx, cancel := config.Options.WithStartTimeout(ctx, groupStartTimeout)
	defer cancel()

	p, err := g.plan(name, config)
	if err != nil {
		return err
	}
	set, err := newPluginSet(p, nil, g.agent.log, g.agent.workerExited)
	if err != nil {
		return err
	}

	g.agent.keep(set)
	g.running[name] = set
	g.order = append(g.order, name)

	if err := errors.Join(set.resolveClasses(ctx)...); err != nil {
		return err
	}
	if err := set.checkClassConfigs(ctx); err != nil {
		return err
	}

	var listener string
	if hasRemotePools(set) {
		if listener, err = g.listenForJobs(ctx, set.options.Scheduler.Listen[0]); err != nil {
			return fmt.Errorf("listen for jobs: %w; set cluster.host or cluster.interface", err)
		}
	}

	// The checks above refer to the pools by their configured names.
	for i := range set.pools {
		s := &set.pools[i]
		s.group = name
		s.listener = listener
		s.sharing = config.Sharing
		if name != g.Default {
			s.prefix = cmp.Or(name, "earlier")
			s.Name = strings.Trim(s.prefix+"-"+s.Name, "-")
		}
		s.joinFamily(g.agent.allPools()) //nolint:contextcheck // pools have their own context
	}

	err = g.apply(ctx)
	if err == nil && !hasRemotePools(set) {
		err = g.agent.awaitStart(ctx, name)
	}

	g.agent.scaleByLoad() //nolint:contextcheck // the scheduler must know the pools before it accepts the batch
	return err
}

func hasRemotePools(set *pluginSet) bool {
	return slices.ContainsFunc(set.pools, func(s poolSettings) bool { return !s.onThisMachine() })
}

// plan returns a group's plan, which has the agent's options for all that concerns the scheduler.
func (g *poolGroups) plan(name string, config Group) (plan, error) {
	o := config.Options
	if err := o.RejectSend("batches run in the directory and environment that they were submitted from"); err != nil {
		return plan{}, err
	}

	own := g.agent.options
	o.Logger = own.Logger
	o.Security = own.Security
	o.Admission = nil
	o.Plugins.Admission = nil
	o.Plugins.Group = name
	o.Plugins.Output = own.Plugins.Output
	o.Plugins.Protocols = own.Plugins.Protocols
	o.Scheduler.Transports = own.Scheduler.Transports
	o.Scheduler.Programs = own.Scheduler.Programs
	return newPlan(o, machine.LocalCapacity())
}

// listenForJobs makes the scheduler reachable at the host of the address wanted, and returns the
// address for jobs. It uses the scheduler's port, which stays the same after a restart.
func (g *poolGroups) listenForJobs(ctx context.Context, wanted string) (string, error) {
	o := g.agent.options
	ownHost, _, ownErr := comm.SplitHostPort(o.Scheduler.Listen[0], 0)
	host, _, wantedErr := comm.SplitHostPort(wanted, 0)
	isDefault := net.ParseIP(host).IsUnspecified()
	hasHosts := ownErr == nil && wantedErr == nil
	if !hasHosts || o.ContactAddress != "" || host == ownHost || (isDefault && !comm.IsLoopback(o.Scheduler.Listen[0])) {
		return g.agent.contactAddress(), nil
	}

	if isDefault { // the wildcard would collide with the loopback listener
		host = comm.RoutableIP()
	}

	scheme, _ := comm.Split(g.scheduler.Address(), "")
	if g.agent.base.generatedCertificates {
		scheme = "tls"
	}

	_, port, err := comm.SplitHostPort(g.scheduler.Address(), 0)
	if err != nil {
		return "", err
	}

	hostPort := comm.JoinHostPort(host, port)
	resolved, err := net.ResolveTCPAddr("tcp", hostPort)
	if err == nil && !net.ParseIP(ownHost).IsUnspecified() {
		err = g.scheduler.AddListener(ctx, comm.Join(scheme, resolved.String()))
	}
	return comm.Join(scheme, hostPort), err
}

// apply gives the agent the pools of the running groups. A name without a group selects the first
// pool that matches, so those in use come first, and remote ones before local ones.
func (g *poolGroups) apply(ctx context.Context) error {
	rank := func(name string) int {
		switch {
		case g.needed[name] && hasRemotePools(g.running[name]):
			return 0
		case g.needed[name]:
			return 1
		case name == g.latest:
			return 2
		}
		return 3
	}

	var pools []poolSettings
	for _, name := range slices.SortedStableFunc(slices.Values(g.order), func(a, b string) int { return rank(a) - rank(b) }) {
		pools = append(pools, g.running[name].pools...)
	}
	return g.agent.applyPools(ctx, pools)
}

// stop stops a group's workers and removes it, if it exists.
func (g *poolGroups) stop(ctx context.Context, name string) {
	set := g.running[name]
	if set == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()

	delete(g.running, name)
	delete(g.usedAt, name)
	g.order = slices.DeleteFunc(g.order, func(other string) bool { return other == name })

	if err := errors.Join(g.apply(ctx), g.agent.release(ctx, set)); err != nil {
		g.agent.log.Warn("failed to stop the pools of finished batches", "group", name, "error", err)
	}
}
