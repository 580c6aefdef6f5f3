package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/status"
)

const (
	progressInterval = time.Second // how long AwaitReload waits
	maxKeptReloads   = 20          // finished reloads whose callers can still ask for the outcome
)

var errSuperseded = errors.New("a later reload has taken its place; `gdask status` shows that one")

// Reload reads the configuration files and the installed plugins again, and waits until the processes that differ
// have been replaced. It behaves like gdask.Admin.Reload. If the options have no Source, only plugins can change.
func (a *agent) Reload(ctx context.Context, o status.ReloadOptions) (*status.Reload, error) {
	report, err := a.reloader.StartReload(ctx, o, func(text string) { a.reloader.record(ownProgram, text) })
	for err == nil {
		if o.Progress != nil {
			o.Progress(report)
		}
		if report.State == status.ReloadFailed {
			return report, errors.New(report.Error)
		}
		if report.State != status.ReloadRunning {
			break
		}
		report, err = a.reloader.AwaitReload(ctx, report.ID)
	}
	return report, err
}

// ServeReloads lets clients reload the admission and comm plugins of a running scheduler that has no pools. The
// other arguments are those that it was created from. Call stop after the scheduler has stopped, and before closing them.
//
// Deprecated: use [RunScheduler], which also starts the scheduler and its plugins.
func ServeReloads(
	s *scheduler.Scheduler, o LocalOptions, classes *plugins.WorkerClasses, policies *plugins.AdmissionPlugins,
) (stop func(context.Context) error) {
	o.shareSecurity()
	o.Scheduler.Admission = nil // a reload may replace all of them

	base := &pluginSet{
		plan:      plan{options: o},
		classes:   classes,
		admission: policies,
		protocols: classes.CommPlugins(),
		python:    new(workersPython),
		log:       o.newLog(),
	}
	a := newAgent(base, s)
	a.status = running
	a.enableReloads()

	return func(ctx context.Context) error {
		a.beginClosing()
		a.cancel()
		a.wg.Wait()
		return a.release(ctx, a.pluginSets()[1:]...) // the caller closes the first
	}
}

// reloader moves an agent from one revision to the next. This file has the life of a reload, reloadplan.go compares
// a revision with what runs, and reloadpools.go and reloadplugins.go replace the processes.
type reloader struct {
	*agent
	scheduler *scheduler.Scheduler

	// These belong to the reload in progress. The next one starts only when that has returned.
	started     []policy            // policies with a process, including those that a rollback would need
	affected    []*workerPool       // those that have had a rollout since the last commit
	sizesBefore map[string]poolSize // of the pools that have been resized since the last commit, by name

	progressMu sync.Mutex
	policies   []policy             // the scheduler consults these; set by usePolicies
	protocols  *plugins.CommPlugins // from the revision that has started the comm plugin
	runs       []*reloadRun         // oldest first; only the last can be running
}

// reloadRun is one reload.
type reloadRun struct {
	target  *revision
	options status.ReloadOptions
	cancel  context.CancelCauseFunc
	done    chan struct{}
	report  status.Reload // guarded by reloader.progressMu
}

// enableReloads is called once the scheduler and its plugins have started.
func (a *agent) enableReloads() {
	s, isReal := a.scheduler.(*scheduler.Scheduler)
	if !isReal { // a fake in tests
		return
	}

	first := a.currentRevision()
	first.consulted = first.policies()
	a.reloader = &reloader{
		agent:       a,
		scheduler:   s,
		started:     first.policies(),
		policies:    first.policies(),
		protocols:   first.protocols,
		sizesBefore: map[string]poolSize{},
	}

	for i := range first.pools {
		first.pools[i].identify(a.ctx, first.protocols, a.reloader.protocolName())
	}
	s.SetReloader(a.reloader)
}

// StartReload implements options.Reloader.
func (r *reloader) StartReload(ctx context.Context, o status.ReloadOptions, record func(string)) (report *status.Reload, err error) {
	err = r.change(ctx, func(ctx context.Context) error {
		report, err = r.begin(ctx, o, record)
		return err
	})
	if err == nil {
		return report, nil
	}

	if !o.DryRun {
		record("refused to reload the configuration: " + err.Error())
	}
	return nil, fmt.Errorf("nothing was reloaded: %w", err)
}

func (r *reloader) begin(ctx context.Context, o status.ReloadOptions, record func(string)) (*status.Reload, error) {
	switch {
	case r.groups != nil:
		return nil, errors.New("the background cluster gives each batch the workers that it was submitted with; " +
			"submit it again, or to change the cluster's own plugins, run `gdask stop` first")
	case len(r.allPools()) == 0 && len(r.base.pools) > 0:
		return nil, errors.New("the cluster's workers are waiting for its program to connect; try again then")
	}

	if !o.DryRun { // not Python's modules yet, so that a restart after a refused reload loads their edits
		for _, set := range r.pluginSets() {
			set.hold(true)
		}
	}

	next, err := r.readRevision(ctx, o.All)
	if err != nil {
		return nil, err
	}

	report := r.compare(ctx, next)
	if o.DryRun {
		return &report, next.close(ctx)
	}

	// A client repeats its request after a lost connection, and a user after Ctrl-C.
	earlier := r.running()
	if earlier != nil && r.digestOf(earlier.target, earlier.options) == r.digestOf(next, o) {
		return r.reportOf(ctx, earlier), next.close(ctx)
	}
	if earlier != nil {
		earlier.cancel(errSuperseded)
		<-earlier.done // each of its steps has a deadline
	}

	r.hold(true) // again, since an earlier reload may have succeeded meanwhile
	report.ID = rand.Text()
	report.State = status.ReloadRunning
	record(describeReload(&report))

	runCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	run := &reloadRun{target: next, options: o, cancel: cancel, done: make(chan struct{}), report: report}

	r.keep(next.pluginSet)
	r.progressMu.Lock()
	r.runs = append(r.runs[max(0, len(r.runs)-maxKeptReloads):], run)
	r.progressMu.Unlock()

	r.wg.Go(func() {
		defer context.AfterFunc(r.ctx, func() { cancel(nil) })() //nolint:contextcheck // only closing the cluster aborts it
		r.finish(run, r.run(runCtx, run))
	})
	return &report, nil
}

// run applies a revision, or else returns to the current one. If it is cancelled, the next reload or the cluster's
// shutdown takes over from wherever it has stopped.
func (r *reloader) run(ctx context.Context, run *reloadRun) error {
	warnings, err := r.apply(ctx, run.target, run.options)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if err == nil {
		kept := r.keptWorkers()
		r.warn(run, warnings)
		if len(r.reportOf(ctx, run).Steps) > 0 { // otherwise restarts have brought the version in
			r.warn(run, r.untestedVersions())
		}
		r.commit(ctx, run.target)
		r.hold(false)
		if kept != "" {
			return fmt.Errorf("the new configuration is in effect, but %s; reload again then, or use --force to lose them", kept)
		}
		return nil
	}

	err = run.target.options.explain(err)
	current := r.currentRevision()
	_, rollbackErr := r.apply(ctx, current, status.ReloadOptions{NoSurge: run.options.NoSurge})
	if kept := r.keptWorkers(); rollbackErr == nil && kept != "" {
		rollbackErr = errors.New(kept)
	}
	if ctx.Err() == nil {
		r.commit(ctx, current)
	}

	if rollbackErr != nil {
		return fmt.Errorf("%w\nthe return to the previous configuration is incomplete: %w", err, rollbackErr)
	}
	return fmt.Errorf("the cluster keeps its previous configuration, because %w", err)
}

// apply makes everything run as a revision says. The policies come first, since they admit the new workers. The comm
// plugin follows the surge workers, which show on other machines that its two versions understand each other.
func (r *reloader) apply(ctx context.Context, v *revision, o status.ReloadOptions) (warnings []string, err error) {
	if err := r.usePolicies(ctx, v); err != nil {
		return nil, err
	}
	if err := r.deliverSnapshot(ctx, v.pluginSet); err != nil && !v.committed { // a rollback must reach the pools
		return nil, err
	}

	if err := r.beginRollouts(ctx, v, o); err != nil {
		return nil, err
	}
	if _, err := r.checkLoadedCode(ctx, v, o.Force || v.committed); err != nil { // before any worker drains
		return nil, err
	}
	if err := r.useProtocol(ctx, v, o); err != nil {
		return nil, err
	}

	if err := r.finishRollouts(ctx, v); err != nil {
		return nil, err
	}
	return r.checkLoadedCode(ctx, v, o.Force)
}

// commit makes a revision current, and releases what only others have needed.
func (r *reloader) commit(ctx context.Context, v *revision) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()

	v.committed = true
	v.replacesAll = false
	r.affected = nil
	clear(r.sizesBefore)
	err := errors.Join(r.removeEmptyPools(ctx, v), r.stopUnusedPolicies(ctx))

	used := map[*pluginSet]bool{r.base: true, v.pluginSet: true}
	for _, p := range r.started {
		used[p.owner] = true
	}
	for _, p := range r.allPools() {
		used[p.spec().owner] = true
		for _, w := range p.submittedWorkers() {
			used[p.specOf(w.job).owner] = true
		}
	}

	r.mu.Lock()
	r.current = v
	r.mu.Unlock()

	unused := slices.DeleteFunc(r.pluginSets(), func(set *pluginSet) bool { return used[set] || set.protocols == r.protocols })
	err = errors.Join(err, r.release(ctx, unused...))
	if err != nil {
		r.log.Warn("failed to release an earlier configuration", "error", err)
	}
}

func (r *reloader) warn(run *reloadRun, warnings []string) {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	run.report.Warnings = slices.Concat(run.report.Warnings, warnings)
}

func (r *reloader) finish(run *reloadRun, err error) {
	defer close(run.done)
	run.cancel(nil)

	r.progressMu.Lock()
	defer r.progressMu.Unlock()

	if err == nil {
		run.report.State = status.ReloadDone
		r.record("the cluster", "finished the reload")
		return
	}

	if errors.Is(err, context.Canceled) {
		err = errors.New("the cluster stopped during the reload")
	}
	run.report.State = status.ReloadFailed
	run.report.Error = err.Error()
	r.record("the cluster", "failed to reload: "+err.Error())
}

// AwaitReload implements options.Reloader.
func (r *reloader) AwaitReload(ctx context.Context, id string) (*status.Reload, error) {
	r.progressMu.Lock()
	runs := r.runs
	r.progressMu.Unlock()

	i := slices.IndexFunc(runs, func(run *reloadRun) bool { return run.report.ID == id })
	if i < 0 {
		return nil, errors.New("the scheduler has restarted during the reload; reload again to replace what is still outdated")
	}

	select {
	case <-runs[i].done:
	case <-time.After(progressInterval):
	case <-ctx.Done():
	}
	return r.reportOf(ctx, runs[i]), context.Cause(ctx)
}

func (r *reloader) reportOf(ctx context.Context, run *reloadRun) *status.Reload {
	r.progressMu.Lock()
	report := run.report
	r.progressMu.Unlock()

	if report.State == status.ReloadRunning {
		report.Waiting = r.waitingFor(ctx)
	}
	return &report
}

// running returns the reload in progress, or nil.
func (r *reloader) running() *reloadRun {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()

	if n := len(r.runs); n > 0 && r.runs[n-1].report.State == status.ReloadRunning {
		return r.runs[n-1]
	}
	return nil
}

// hold applies to all revisions from the start of a reload until one succeeds. Otherwise a worker that crashes or is
// added meanwhile would start the new version with the old settings, even after that version has failed.
func (r *reloader) hold(isHeld bool) {
	for _, set := range r.pluginSets() {
		set.hold(isHeld)
		set.holdModules(isHeld)
	}
}

func (r *reloader) record(by, text string) {
	r.scheduler.RecordChange(state.Changed{Type: status.Reloaded, By: by, Text: text})
}

// describeReload returns the history entry for the start of a reload.
func describeReload(report *status.Reload) string {
	var subjects []string
	for _, c := range report.Changes {
		if !c.NeedsRestart {
			subjects = append(subjects, c.Subject)
		}
	}

	text := "started a reload"
	if subjects != nil {
		text += " of " + strings.Join(subjects, ", ")
	}
	return strings.Join(append([]string{text}, report.Steps...), "; ")
}
