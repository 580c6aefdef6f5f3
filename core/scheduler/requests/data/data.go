// Package data handles requests to locate, fetch, store and replicate results, and to
// publish datasets for other clients.
package data

import (
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

// Data holds the data that clients have stored in the scheduler itself.
type Data struct {
	*metadata
	*published
}

// New returns an empty Data.
func New(l *loop.Loop) *Data { return &Data{metadata: newMetadata(l), published: newPublished()} }

// Recover restores the datasets and metadata from the journal. The state machine restores
// the tasks that datasets refer to. It must be called on the loop, before any request.
func (d *Data) Recover(s *record.State) {
	for _, e := range record.Datasets.All(s) {
		d.byName[wire.Key(e.Key)] = dataset{data: e.Value.Data.Opaque(), keys: e.Value.Keys, uid: string(e.Value.UID)}
	}

	for _, e := range record.Metadata.All(s) {
		if a := e.Value; len(a.Path) > 0 {
			d.assign(a.Path, a.Value.Opaque())
		}
	}
}

// Handlers returns the package's request handlers.
func (d *Data) Handlers() []request.Handlers {
	return []request.Handlers{
		gatherHandlers, scatterHandlers(), whoHasHandlers, replicateHandlers, rebalanceHandlers,
		d.metadata.handlers(), d.published.handlers(),
	}
}
