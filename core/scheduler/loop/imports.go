package loop

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	"github.com/gdask/gdask/sdk/wire"
)

// importsTopic carries reports of the modules and packages that workers have imported. A worker
// sends one before any result that depends on it. Unlike other events, only its latest is kept,
// and a subscriber receives it only with a result from that worker. The client does the
// comparison, in sdk/python/gdask/mismatches.py, and subscribes again when its own code changes.
const importsTopic = gdaskcompat.ImportsTopic

// importReport is a worker's latest event for importsTopic.
type importReport struct {
	message wire.Opaque
	sentTo  map[*importSubscription]bool
}

// importSubscription identifies one subscription of a client to importsTopic.
type importSubscription struct{ client *clientConn }

// storeImports replaces a worker's report.
func storeImports(w *session.Worker, report wire.Opaque) {
	workerConnOf(w).imports = &importReport{message: report, sentTo: map[*importSubscription]bool{}}
}

// reportImports sends a worker's report to the client that submitted a task. It must be called
// before the task's outcome is applied.
func (l *Loop) reportImports(w *session.Worker, key wire.Key) {
	if workerConnOf(w).imports == nil {
		return
	}

	client, _ := l.Machine().Provenance(key)
	if c := l.session.Client(client); c != nil && c.Link() != nil {
		clientConnOf(c).sendImports(w, false)
	}
}

// reportHolderImports sends the report of a worker that holds a result, which may have been
// computed for another client that uses the same key.
func (k *clientConn) reportHolderImports(key wire.Key) {
	client, holder := k.l.Machine().Provenance(key)
	if w := k.l.session.Worker(holder); w != nil {
		k.sendImports(w, client != k.client.ID)
	}
}

// sendImports sends a worker's report, unless the client has it or has not subscribed. isShared means that the result
// is another client's, so the worker has not checked this one's modules.
func (k *clientConn) sendImports(w *session.Worker, isShared bool) {
	report := workerConnOf(w).imports
	if k.imports == nil || report == nil || report.sentTo[k.imports] {
		return
	}

	maps.DeleteFunc(report.sentTo, func(s *importSubscription, _ bool) bool {
		return s.client.imports != s || s.client.out.closed
	})
	report.sentTo[k.imports] = true

	// The worker may have joined after the client.
	k.warnWorkerVersions(w)

	fields, err := wire.OpaqueOf(message.OrderedMap{
		{"worker", w.Address},
		{"report", &report.message},
		{"shared", isShared},
		{"warned", append([]string{}, slices.Sorted(maps.Keys(k.warnedPackages))...)},
	})
	if err != nil {
		k.l.log.Warn("failed to encode event", "topic", importsTopic, "error", err)
		return
	}
	k.queue(&wire.Event{Topic: importsTopic, Event: Event{k.l.session.Now(), fields}.Encode()})
}
