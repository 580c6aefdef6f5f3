// Package data handles requests to locate, fetch, store and replicate results, and to
// publish datasets for other clients.
package data

import (
	"github.com/gdask/gdask/core/scheduler/requests/request"
)

// Data holds the data that clients have stored in the scheduler itself.
type Data struct {
	*metadata
	*published
}

// New returns an empty Data.
func New() *Data { return &Data{metadata: newMetadata(), published: newPublished()} }

// Handlers returns the package's request handlers.
func (d *Data) Handlers() []request.Handlers {
	return []request.Handlers{
		gatherHandlers, scatterHandlers(), whoHasHandlers, replicateHandlers, rebalanceHandlers,
		d.metadata.handlers(), d.published.handlers(),
	}
}
