package loop

import (
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/batch/store"
)

// batchStore implements session.BatchStore.
type batchStore struct {
	*store.Store
	l *Loop
}

func (s batchStore) Save(out batch.Output, urgent bool, synced func()) {
	s.Store.Save(out, urgent, func() { s.l.Post(synced) })
}

// OpenBatches starts running the batches of m, and saves their changes in s.
func (l *Loop) OpenBatches(m *batch.Machine, s *store.Store) {
	l.batchStore = s
	l.session.OpenBatches(m, batchStore{s, l})
}

// BatchStore returns the store of the batches, or nil before OpenBatches.
func (l *Loop) BatchStore() *store.Store { return l.batchStore }

// BatchSettled returns a channel that is closed when the next batch settles.
func (l *Loop) BatchSettled() <-chan struct{} { return l.batchSettled.Next() }
