package loop

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// packageReporter is implemented by graph readers that can report the versions of their
// Python packages.
type packageReporter interface {
	PackageVersions(ctx context.Context, names []string) (map[string]string, error)
}

// packageVersionsTimeout limits the query for the graph reader's versions, which starts a
// Python process.
const packageVersionsTimeout = 10 * time.Second

// schedulerPackages holds the graph reader's Python package versions. They are queried
// when the first Dask client registers.
type schedulerPackages struct {
	once     sync.Once
	known    chan struct{} // closed once versions is set
	versions map[string]string
}

// findPackageVersions starts a one-time background query for the scheduler's versions of
// the packages listed in a Python peer's versions field.
func (l *Loop) findPackageVersions(of wire.Opaque) {
	reader, ok := l.options.GraphReader.(packageReporter)
	names := slices.Sorted(maps.Keys(wire.PackageVersions(of)))
	if !ok || len(names) == 0 {
		return
	}

	l.packages.once.Do(func() {
		l.background.Go(func() {
			ctx, cancel := context.WithTimeout(l.ctx, packageVersionsTimeout)
			defer cancel()

			versions, err := reader.PackageVersions(ctx, names)
			if err != nil {
				l.log.Debug("failed to get graph reader package versions", "error", err)
			}
			l.packages.versions = versions
			close(l.packages.known)
			l.Post(l.warnLateVersions)
		})
	})
}

// PackageVersions returns the versions of the Python packages that the scheduler uses to
// read graphs, or nil if they are unknown. It covers the packages listed in a Python
// peer's versions field, plus those in more. It must not be called on the loop.
func (l *Loop) PackageVersions(ctx context.Context, of wire.Opaque, more []string) map[string]string {
	reader, ok := l.options.GraphReader.(packageReporter)
	names := wire.PackageVersions(of)
	if !ok || len(names)+len(more) == 0 {
		return nil
	}

	if len(more) > 0 {
		versions, err := reader.PackageVersions(ctx, append(slices.Sorted(maps.Keys(names)), more...))
		if err != nil {
			l.log.Debug("failed to get graph reader package versions", "error", err)
		}
		return versions
	}

	l.findPackageVersions(of) //nolint:contextcheck // the result is shared with later callers
	select {
	case <-l.packages.known:
		return l.packages.versions
	case <-ctx.Done():
		return nil
	}
}

// rejectRelease returns the reason a Python client or worker is unsupported, or "" if it
// is supported.
func (l *Loop) rejectRelease(who string, versions wire.Opaque) string {
	if err := wire.CheckDaskRelease(who, wire.PackageVersions(versions)["distributed"]); err != nil {
		return err.Error()
	}
	return ""
}

// workerVersions returns the distinct versions fields of the workers that use their own Python.
func (l *Loop) workerVersions() (different []wire.Opaque) {
	seen := map[string]bool{}
	for w := range l.session.Workers() {
		v := w.Registration.Versions
		if seen[string(v.Raw)] || !isOwnEnvironment(w) {
			continue
		}
		seen[string(v.Raw)] = true

		if wire.PackageVersions(v)["distributed"] != "" {
			different = append(different, v)
		}
	}
	return different
}

// WorkerPythons returns the sorted Python versions of the workers, such as "3.13".
func (l *Loop) WorkerPythons() []string {
	return releases(l.workerVersions(), "python")
}

// releases returns the distinct versions of a package across workers, sorted. Python
// versions are truncated to major.minor, such as "3.13".
func releases(workers []wire.Opaque, name string) []string {
	found := []string{}
	for _, w := range workers {
		if v := release(wire.PackageVersions(w), name); v != "" {
			found = append(found, v)
		}
	}

	slices.Sort(found)
	return slices.Compact(found)
}

func release(versions map[string]string, name string) string {
	if parts := strings.SplitN(versions[name], ".", 3); name == "python" && len(parts) > 1 {
		return parts[0] + "." + parts[1]
	}
	return versions[name]
}

// explainVersions describes the most serious version mismatch between a client, the
// scheduler and the workers. It returns "" if no mismatch is known to be harmful.
func explainVersions(client, scheduler map[string]string, workers []wire.Opaque) string {
	for _, p := range []struct{ name, title, harm string }{
		{"python", "Python", "functions compiled by one Python version can fail or crash the process in another"},
		{"distributed", "distributed", "older Dask versions cannot read all graphs created by newer ones"},
		{"dask", "dask", "older Dask versions cannot read all graphs created by newer ones"},
	} {
		here := release(client, p.name)
		there := releases(workers, p.name)
		where := "the workers have"
		if len(there) == 0 || (len(there) == 1 && there[0] == here) {
			there = []string{release(scheduler, p.name)}
			where = "the scheduler's graph reader has"
		}
		if here != "" && there[0] != "" && !slices.Equal(there, []string{here}) {
			return fmt.Sprintf("this client has %s %s, but %s %s; %s, so install the same version everywhere.",
				p.title, here, where, strings.Join(there, " and "), p.harm)
		}
	}

	return ""
}

// warnVersions returns a warning if a client's Python package versions differ from the
// scheduler's or the workers', or "" if they match. It must not be called on the loop.
//
// It can take seconds, and fails if the scheduler has begun to restart or close since.
func (k *clientConn) warnVersions(client wire.Opaque, workers []wire.Opaque) (string, error) {
	l := k.l
	peer := k.conn.Peer()
	if !peer.SendsTasks {
		// Dask's client gives up after the connect timeout, which must not depend on how fast Python starts.
		ctx, cancel := context.WithTimeout(l.ctx, l.options.ConnectTimeout/2)
		defer cancel()
		l.PackageVersions(ctx, client, nil)
	}

	var scheduler map[string]string
	if err := l.Do(l.ctx, func() { scheduler = k.schedulerVersions() }); err != nil {
		return "", err
	}
	return describeMismatch(peer, wire.PackageVersions(client), scheduler, workers), nil
}

// schedulerVersions returns the graph reader's package versions, or nil for a client that sends tasks,
// to which they do not matter. While they are unknown, it returns nil and leaves them to warnLateVersions.
func (k *clientConn) schedulerVersions() map[string]string {
	if k.conn.Peer().SendsTasks {
		return nil
	}

	select {
	case <-k.l.packages.known:
		return k.l.packages.versions
	default:
		k.awaitsVersions = true
		return nil
	}
}

// warnLateVersions warns the clients that differ from the graph reader and connected before it reported its versions.
func (l *Loop) warnLateVersions() {
	for k := range l.clientConns() {
		if !k.awaitsVersions {
			continue
		}

		peer := k.conn.Peer()
		onClient := wire.PackageVersions(k.client.Versions)
		if describeMismatch(peer, onClient, l.packages.versions, nil) != "" { // it has been told about the workers
			mismatch := describeMismatch(peer, onClient, l.packages.versions, l.workerVersions())
			l.session.WarnOnce(k.client, mismatch, mismatch)
		}
	}
}

// StartedRuntime handles a runtime that started after its worker registered, and checks the
// versions as a registration would.
func (l *Loop) StartedRuntime(w *session.Worker, runtime string, versions, extra wire.Opaque) error {
	if !w.Runs(runtime) {
		return nil
	}
	if refusal := l.rejectRelease("worker", versions); refusal != "" {
		l.session.WithdrawRuntime(w, runtime, refusal)
		return nil
	}

	err := l.session.StartedRuntime(w, runtime, versions, extra)
	if err != nil {
		return err
	}

	for k := range l.clientConns() {
		k.warnWorkerVersions(w)
	}
	return nil
}

// recordVersionMismatches records the packages whose versions on workers differ from the client's,
// and reports whether any of them is new.
func (k *clientConn) recordVersionMismatches(workers []wire.Opaque) (isNew bool) {
	if k.client.GDask || k.client.Python.Environment != "" {
		return false
	}

	if k.warnedPackages == nil {
		k.warnedPackages = map[string]bool{}
	}
	for name, version := range wire.PackageVersions(k.client.Versions) {
		if !k.warnedPackages[name] && !allMatch(versionsOn(workers, name), cmp.Or(version, "None")) {
			k.warnedPackages[name] = true
			isNew = true
		}
	}
	return isNew
}

// warnWorkerVersions warns a connected Python client if a worker differs from it in a
// package that no earlier warning has named.
func (k *clientConn) warnWorkerVersions(w *session.Worker) {
	l := k.l
	if !hasOwnPython(w) || !k.recordVersionMismatches([]wire.Opaque{w.Registration.Versions}) {
		return
	}

	workers := l.workerVersions()
	k.recordVersionMismatches(workers)
	mismatch := describeMismatch(k.conn.Peer(), wire.PackageVersions(k.client.Versions), k.schedulerVersions(), workers)
	l.session.WarnOnce(k.client, mismatch, mismatch)
}

// hasOwnPython reports whether a worker has reported the versions of its own Python, which
// runs the tasks of clients that send no environment.
func hasOwnPython(w *session.Worker) bool {
	return isOwnEnvironment(w) && wire.PackageVersions(w.Registration.Versions)["distributed"] != ""
}

func isOwnEnvironment(w *session.Worker) bool {
	binding, _ := w.Binding()
	return binding == "" || binding == wire.OwnEnvironment
}

func allMatch(versions []string, want string) bool {
	return len(versions) == 0 || (len(versions) == 1 && versions[0] == want)
}

// describeMismatch returns a table of the packages whose versions differ, or "" if there
// are none. scheduler is nil if its versions are unknown or do not matter.
func describeMismatch(peer wire.Peer, onClient, scheduler map[string]string, workers []wire.Opaque) string {
	missing := "not used"
	advice := `Install the same versions on the workers and on this client, or connect with send="environment".`
	if !peer.SendsTasks {
		missing = "None"
		advice = "The scheduler reads graphs with its own Python interpreter, which you can select with " +
			"GDASK_PYTHON. Install the same versions there, on the workers and on this client, " +
			`or connect with gdask.Client(..., send="environment").`
		if scheduler == nil {
			missing = "unknown"
		}
	}

	rows := [][4]string{{"Package", "Client", "Scheduler", "Workers"}}
	for _, name := range slices.Sorted(maps.Keys(onClient)) {
		here := cmp.Or(onClient[name], "None")
		onScheduler := cmp.Or(scheduler[name], missing)
		onWorkers := versionsOn(workers, name)

		schedulerMatches := scheduler == nil || onScheduler == here
		if schedulerMatches && allMatch(onWorkers, here) {
			continue
		}
		rows = append(rows, [4]string{name, here, onScheduler, strings.Join(onWorkers, ", ")})
	}

	if len(rows) == 1 {
		return ""
	}

	explanation := explainVersions(onClient, scheduler, workers)
	if explanation != "" {
		explanation = ": " + explanation
	}
	return "Mismatched versions found" + explanation + "\n\n" + table(rows) + "\n" + advice
}

// versionsOn returns the distinct versions of a package across workers, sorted.
func versionsOn(workers []wire.Opaque, name string) (versions []string) {
	for _, w := range workers {
		versions = append(versions, cmp.Or(wire.PackageVersions(w)[name], "None"))
	}
	slices.Sort(versions)
	return slices.Compact(versions)
}

func table(rows [][4]string) string {
	var width [4]int
	for _, row := range rows {
		for i, cell := range row {
			width[i] = max(width[i], len(cell))
		}
	}

	var b strings.Builder
	for _, row := range rows {
		for i, cell := range row {
			fmt.Fprintf(&b, "| %-*s ", width[i], cell)
		}
		b.WriteString("|\n")
	}
	return b.String()
}
