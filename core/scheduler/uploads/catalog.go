// Package uploads tracks the files and plugins that programs sent to the scheduler, and
// decides which of them apply after a restart. It performs no I/O and reads no clock.
//
// The journal cannot tell whether the workers and programs that it lists are still alive.
// So each restart disables all uploads and records who could return, and the first peer that does
// enables them. Uploads of a session from which no peer returns stay stored until a user decides.
//
// An unfinished batch, fire-and-forget task or shared future also enables its session's uploads. New
// peers wait up to 3 seconds for the decision, and recovered tasks wait for their program. Enabling an
// upload retries the restored datasets that have failed.
package uploads

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// Catalog holds a scheduler's uploads. The zero value is empty.
type Catalog struct {
	uploads  []*Upload // in order of registration within each role and language
	sessions []record.Session
	epoch    wire.Epoch
	records  []record.Record

	previous         record.Session
	hasReturningPeer bool
	lastVersion      int64
	recipients       map[string]*recipient // by address
}

// TakeRecords returns the journal records produced since the previous call.
func (c *Catalog) TakeRecords() []record.Record {
	records := c.records
	c.records = nil
	return records
}

// Register adds an active upload. It replaces the one with the same name, and also the
// disabled versions of the same file, since Python names every upload differently.
func (c *Catalog) Register(now time.Time, u *Upload) {
	c.Remove(u.ID) // this also moves it to the end of its table

	file := u.File()
	for _, old := range slices.Clone(c.uploads) {
		if file != "" && old.disabled() && old.Go == u.Go && old.Environment == u.Environment && old.File() == file {
			c.Remove(old.ID)
		}
	}

	if u.Role == Scheduler {
		c.records = append(c.records, record.SchedulerPlugins.Put(u.Name, u.Request))
	} else {
		c.records = append(c.records, u.table().Put(u.entry(), u.Plugin))
	}

	c.lastVersion = max(c.lastVersion+1, now.UnixNano())
	u.state.Version = c.lastVersion
	u.state.Registered = now
	c.uploads = append(c.uploads, u)
	c.setDisabledIn(u, 0)
}

// Remove deletes an upload if it exists. It reports whether the upload was disabled, in
// which case there is nothing to tear down.
func (c *Catalog) Remove(id ID) (wasDisabled bool) {
	i := slices.IndexFunc(c.uploads, func(u *Upload) bool { return u.Name == id.Name && u.key() == id.key() })
	if i < 0 {
		return false
	}
	wasDisabled = c.uploads[i].disabled()
	c.uploads = slices.Delete(c.uploads, i, i+1)

	if id.Role == Scheduler {
		c.records = append(c.records, record.SchedulerPlugins.Delete(id.Name))
	} else {
		c.records = append(c.records, id.table().Delete(id.entry()))
	}
	c.records = append(c.records, record.Uploads.Delete(id.key()))
	c.forgetUnusedSessions()
	return wasDisabled
}

// Enable makes uploads active, and returns those that were disabled.
func (c *Catalog) Enable(list []*Upload) (enabled []*Upload) {
	for _, u := range list {
		if u.disabled() {
			c.setDisabledIn(u, 0)
			enabled = append(enabled, u)
		}
	}

	c.forgetUnusedSessions()
	return enabled
}

// Disable keeps an upload that failed to start, so that the user can try it again.
func (c *Catalog) Disable(u *Upload) {
	if c.IsActive(u) {
		c.setDisabledIn(u, c.epoch.Number)
	}
}

// IsActive reports whether u is enabled, and has been neither replaced nor removed.
func (c *Catalog) IsActive(u *Upload) bool { return !u.disabled() && slices.Contains(c.uploads, u) }

// All returns all uploads.
func (c *Catalog) All() []*Upload { return slices.Clone(c.uploads) }

// Disabled returns the disabled uploads.
func (c *Catalog) Disabled() []*Upload {
	return slices.DeleteFunc(c.All(), func(u *Upload) bool { return !u.disabled() })
}

func (c *Catalog) setDisabledIn(u *Upload, epoch int64) {
	u.state.DisabledIn = epoch
	c.records = append(c.records, record.Uploads.Put(u.key(), u.state))
}
