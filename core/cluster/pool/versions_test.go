package pool

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/clustermanager"
)

// project acts as the cluster does around a pool. Its versions have one file, whose checksum is the version's name.
type project struct {
	*world
	history   versions.History // it outlives a restart
	installed string
	size      int
}

func versionNamed(name string) *versions.Version {
	return &versions.Version{Files: map[string]versions.File{"class": {Checksum: name}}}
}

func (p *project) accepted() string { return p.history.Accepted.Files["class"].Checksum }

func (p *project) isRejected(name string) bool {
	return slices.ContainsFunc(p.history.RejectedFiles(), versions.File{Checksum: name}.Equal)
}

func (p *project) Has(_ string, f versions.File) bool          { return f.Checksum == p.installed }
func (p *project) Sends(map[string]versions.File, string) bool { return true }

// thaw has new jobs pick up what is installed, unless that is rejected.
func (p *project) thaw() {
	p.version = p.installed
	if p.isRejected(p.installed) {
		p.version = p.accepted()
	}
}

func (p *project) reloadInstalled() {
	p.isUntested = false
	p.reload(p.installed, Reload{IsNew: p.installed != p.accepted()})
	p.follow(day, p.size)
	if p.p.rollout.Phase == RolloutDone {
		p.history.Promote(versionNamed(p.installed))
		return
	}

	p.history.Reject(versionNamed(p.installed))
	if p.fails(30) {
		p.restartScheduler()
	} else {
		p.revert()
	}
}

func (p *project) revert() {
	p.reload(p.accepted(), Reload{Reverts: true})
	for _, c := range p.trial.Candidates {
		if !c.Rejected || (p.jobs[c.Job] != nil && p.jobs[c.Job].version == p.accepted()) {
			p.t.Fatalf("during a revert, the scheduler is told %+v\n%s", p.trial, p.world)
		}
	}

	p.follow(day, p.size)
	if live := p.versions(); strings.Count(live, "=") != strings.Count(live+" ", "="+p.accepted()+" ") {
		p.t.Fatalf("after the revert to %s, running %q with %+v\n%s", p.accepted(), live, p.p.rollout.Rollout, p.world)
	}
}

func (p *project) restartScheduler() {
	isRejected := p.history.IsRejected(versions.Settings{}, p)
	if !isRejected {
		p.history.Promote(versionNamed(p.installed))
	}

	p.version = p.accepted()
	p.sync()
	p.restart(p.synced)
	if isRejected {
		p.revert()
	}
}

// Between an edit and its reload, workers crash, the pool is scaled and the scheduler restarts.
func TestVersions_NoJobRunsRejectedOne(t *testing.T) {
	for seed := range uint64(150) {
		p := &project{world: runningWorld(t, 3, 2*seed+1), installed: "a", size: 3}
		p.history.Promote(versionNamed("a"))
		p.hasWork = true

		for step := range 25 {
			p.isUntested = true
			isGood := strings.HasPrefix(p.installed, "good") || p.isRejected(p.installed)

			switch action := p.random.IntN(6); {
			case action == 0:
				p.installed = fmt.Sprint([]string{"good", "fails", "decays"}[p.random.IntN(3)], step)
			case action == 1:
				p.kill(clustermanager.Preempted)
			case action == 2:
				p.size = 1 + p.random.IntN(5)
				p.apply(scaleTo(p.size))
			case action == 3 && isGood: // a restart applies any other edit, and then nothing is left to go back to
				p.restartScheduler()
			case action >= 4:
				p.reloadInstalled()
			}

			p.isUntested = true
			p.thaw()
			p.run(5 * time.Minute)
			for _, j := range p.allJobs() {
				if j.State != clustermanager.Ended && p.isRejected(j.version) {
					t.Fatalf("seed %d, step %d: running %q, but %s is rejected\n%s", seed, step, p.versions(), j.version, p.world)
				}
			}
		}
	}
}

func TestRevert_OnlyHungWorkerGetsShortGrace(t *testing.T) {
	for version, want := range map[string]time.Duration{"hangs": hungGracePeriod, "b": stopGracePeriod} {
		w := runningWorld(t, 2, 1)
		w.reload(version, Reload{IsNew: true})
		w.follow(day, 2)
		w.reload("a", Reload{Reverts: true})
		w.follow(day, 2)

		for _, j := range w.allJobs() {
			if j.version == version && j.grace != want {
				t.Errorf("a worker of version %s had %v to exit, want %v", version, j.grace, want)
			}
		}
	}
}
