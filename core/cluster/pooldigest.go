package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

// poolIdentity is what a pool's workers are made of. A worker is outdated if it was started from another.
type poolIdentity struct {
	settingsDigest string                   // "" until identify has run
	files          map[string]*plugins.File // by class, except built-in ones and those that this machine lacks
	environment    string                   // ID of the Python environment that the workers receive, or ""
}

// host returns the classes that start the pool's workers, or nil if a test has substituted a fake.
func (s *poolSettings) host() *plugins.WorkerClasses {
	host, _ := s.classes.(*plugins.WorkerClasses)
	return host
}

// identify sets the pool's identity. protocol names the cluster's comm plugin in protocols, or is "".
func (s *poolSettings) identify(ctx context.Context, protocols *plugins.CommPlugins, protocol string) {
	start := s.worker
	start.Security = security.Options{} // it is fixed, but a restart may generate it again
	if s.hasAutoMemory() {              // as after scaling, only new workers get the new share
		start.MemoryLimit = 0
	}

	o := &s.owner.options
	nanny := o.Plugins.Nanny
	parts := []any{buildid.Self(), s.WorkerClass, s.allCores, s.hasAutoMemory(), start, nanny, o.Plugins.Lifetime}

	s.files = map[string]*plugins.File{}
	for _, name := range plugins.SplitClasses(s.WorkerClass) {
		parts = append(parts, s.host().SettingsDigest(name))
		if s.describeErr == nil {
			s.files[name] = s.host().Select(ctx, name)
		}

		if s.files[name] == nil { // then only these tell its builds apart
			class := s.withOverrides(o.Plugins).Classes[name]
			parts = append(parts, class.Command, class.Checksum, class.Version)
			delete(s.files, name)
		}
		if !s.onThisMachine() {
			parts = append(parts, otherBuilds(o.Plugins, name))
		}
	}

	if protocol != "" && !s.isLocal() { // a job runs the comm plugin itself
		parts = append(parts, protocols.SettingsDigest(protocol), protocols.Started("", protocol).Checksum())
	}
	s.settingsDigest = digestOf(parts...)
}

// useSnapshot adds the snapshot that its plugin set has now to the pool's identity.
func (s *poolSettings) useSnapshot() {
	if s.mayRunPython() {
		s.environment = s.owner.python.sentID
	}
}

// otherBuilds returns the checksums that the lock file has for a class on other platforms.
func otherBuilds(s plugins.Settings, class string) []string {
	s, _ = s.ForJob() // the file has just been read without an error
	builds := s.Checksums[lockfile.Key(worker.Kind, class)]
	delete(builds, lockfile.Platform())
	return slices.Sorted(maps.Values(builds))
}

func digestOf(parts ...any) string {
	hash := sha256.New()
	for _, part := range parts {
		if err := json.NewEncoder(hash).Encode(part); err != nil { // JSON has no infinity
			_, _ = fmt.Fprintf(hash, "%+v", part)
		}
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil))
}

// digest returns the identity in a form that outlives this process. The first call reads the executables.
func (id *poolIdentity) digest() string {
	checksums := map[string]string{}
	for name, f := range id.files {
		checksums[name] = f.Checksum()
	}
	return digestOf(id.settingsDigest, checksums, id.environment)
}

// jobOrigin is what a job was started from. Its fields are unset if that is unknown.
type jobOrigin struct {
	spec   *poolSpec // nil for a job that was adopted from the journal
	digest string    // for the journal; "" for a job on this machine, which exits with the cluster

	version string // the scheduler's name for what its worker runs; see untested.go
}

// fileOf returns the file that a worker runs for a class. A restarted process picks up the one that is installed.
func (j jobOrigin) fileOf(workerName, class string) *plugins.File {
	if f := j.spec.files[class]; f.IsPython() && j.spec.environment != "" { // a snapshot does not change
		return f
	}
	return cmp.Or(j.spec.host().Started(workerName, class), j.spec.files[class])
}

// matches reports whether the job's worker has the given identity.
func (j jobOrigin) matches(workerName string, id *poolIdentity) bool {
	if j.spec == nil {
		return j.digest == id.digest()
	}

	for class, f := range id.files {
		if !f.Equal(j.fileOf(workerName, class)) {
			return false
		}
	}
	return j.spec.settingsDigest == id.settingsDigest && j.spec.environment == id.environment
}

// recordOrigins notes that the jobs among the actions are submitted with spec. The caller must hold p.mu.
func (p *workerPool) recordOrigins(actions []pool.Action, spec *poolSpec) {
	for _, a := range actions {
		submit, ok := a.(pool.Submit)
		if !ok {
			continue
		}

		for _, j := range submit.Jobs {
			// A submission is repeated if its outcome is unknown, so either of the two may start the job.
			origin := jobOrigin{spec: spec, digest: spec.jobDigest, version: spec.version.ID}
			if earlier, ok := p.origins[j.ID]; ok && earlier.digest != origin.digest {
				origin = jobOrigin{}
			}
			p.origins[j.ID] = origin
			p.setVersion(state.SetWorkerVersion{Name: j.Worker, Version: origin.version})
		}

		// The log of each worker's latest job stays readable, and needs that job's secrets removed.
		latest := p.machine.LatestJobs()
		maps.DeleteFunc(p.origins, func(job string, _ jobOrigin) bool { return !latest[job] })
	}
}

// submittedWorker is a worker whose job has been submitted.
type submittedWorker struct {
	jobOrigin
	name, job string
}

// identity returns what the worker runs. An adopted job is taken to be one of the pool's current spec.
func (w submittedWorker) identity(current *poolSpec) poolIdentity {
	w.spec = cmp.Or(w.spec, current)
	id := w.spec.poolIdentity
	id.files = map[string]*plugins.File{}
	for class := range w.spec.files {
		id.files[class] = w.fileOf(w.name, class)
	}
	return id
}

func (p *workerPool) submittedWorkers() (workers []submittedWorker) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, w := range p.state.Workers {
		if origin, ok := p.origins[w.Job]; ok {
			workers = append(workers, submittedWorker{jobOrigin: origin, name: w.Name, job: w.Job})
		}
	}
	return workers
}

// specOf returns the spec that a job was started from, or else the current one.
func (p *workerPool) specOf(job string) *poolSpec {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.origins[job].spec, p.spec())
}
