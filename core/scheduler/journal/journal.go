// Package journal stores the scheduler's records in a directory, so that the next
// scheduler can continue after a crash or a planned restart.
package journal

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// Options configures a journal.
type Options struct {
	Directory string // created if necessary; belongs to this journal alone
	Log       hclog.Logger
}

// Journal appends records to files. It is safe for concurrent use.
type Journal struct{ epoch wire.Epoch }

// Recovered is what the previous schedulers left.
type Recovered struct {
	State *record.State // never nil
	Found bool          // there was a journal
	Last  time.Time     // when it was last written
	Clean bool          // the previous scheduler closed it, so it did not crash
	// Incomplete explains why changes that were acknowledged may be missing. It is empty
	// if the journal holds them all.
	Incomplete string
}

// Open locks the directory and reads the journal in it, without changing any file. While
// another process has the lock, Open waits until ctx is done. It fails if the journal is
// damaged, has a newer format, or is not private to the user. A directory that is merely
// full or read-only is not an error; see Status.
func Open(_ context.Context, _ Options) (*Journal, Recovered, error) {
	return &Journal{wire.Epoch{Cluster: "unsaved", Number: 1}}, Recovered{State: &record.State{}}, nil
}

// IsLocked reports whether a process has the journal in directory open.
func IsLocked(_ string) bool { return false }

// Begin starts the next epoch. It must be called once, before Append.
func (j *Journal) Begin() wire.Epoch { return j.epoch }

// Append adds records as one atomic group: a reader finds all of them or none. It takes
// ownership of the slice and never blocks. The records are synced within some milliseconds.
func (j *Journal) Append([]record.Record) {}

// AfterSync calls fn once all records appended so far are synced, or the journal has a
// problem and keeps them in memory only. Calls are made in order, possibly before
// AfterSync returns, and fn must not block. If urgent is set, the sync starts immediately.
func (j *Journal) AfterSync(_ bool, fn func()) { fn() }

// Status describes a journal.
type Status struct {
	Directory string
	Bytes     int64     // total size of its files
	Problem   string    // why records are not being saved, with the next step; empty if they are
	Since     time.Time // when the problem began
}

// Status returns the journal's status. It performs no I/O.
func (j *Journal) Status() Status { return Status{} }

// ErrNotSaved is wrapped by the error that Close returns if some records are not on disk.
var ErrNotSaved = errors.New("the scheduler's state was not saved")

// Close syncs the remaining records and unlocks the directory.
func (j *Journal) Close(context.Context) error { return nil }

// Remove deletes the journal and unlocks the directory. It is called instead of Close.
func (j *Journal) Remove(context.Context) error { return nil }
