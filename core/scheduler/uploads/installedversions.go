package uploads

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// Special values for the [Upload.Version] that a worker or nanny has.
const (
	NotInstalled  = 0
	Unconfirmed   = -1 // a change was sent, and no response has arrived
	legacyVersion = 1  // registered by a release that kept no versions
)

// maxDeparted is the number of departed workers and nannies above which they are forgotten.
const maxDeparted = 2000

// recipient is what the scheduler has installed on a worker or nanny. It outlives the
// registration, since even a worker that was given up can return.
type recipient struct {
	versions map[ID]int64
	nanny    *record.Nanny
	departed bool // as of the last ForgetDeparted
}

// Version distinguishes the registrations of a name. Later ones have higher versions.
func (u *Upload) Version() int64 { return u.state.Version }

func (c *Catalog) recipientAt(address string) *recipient {
	if c.recipients == nil {
		c.recipients = map[string]*recipient{}
	}
	if c.recipients[address] == nil {
		c.recipients[address] = &recipient{versions: map[ID]int64{}}
	}
	return c.recipients[address]
}

// SetInstalled records which version of a plugin a worker or nanny has.
func (c *Catalog) SetInstalled(address string, id ID, version int64) {
	key := address + " " + id.key()
	if version == NotInstalled {
		delete(c.recipientAt(address).versions, id)
		c.records = append(c.records, record.Installations.Delete(key))
		return
	}

	c.recipientAt(address).versions[id] = version
	saved := record.Installation{Address: address, Role: string(id.Role), Go: id.Go, Name: id.Name, Version: version}
	saved.Environment = id.Environment
	c.records = append(c.records, record.Installations.Put(key, saved))
}

// IsUnconfirmed reports whether a change to a plugin was sent to a peer that has not responded.
func (c *Catalog) IsUnconfirmed(address string, id ID) bool {
	return c.recipientAt(address).versions[id] == Unconfirmed
}

// Assign records the plugins in a registration reply. Peers skip the names that they already have.
func (c *Catalog) Assign(address string, accepts func(ID) bool) {
	_, missing := c.Difference(address, accepts)
	for _, u := range missing {
		if c.recipientAt(address).versions[u.ID] == NotInstalled {
			c.SetInstalled(address, u.ID, u.Version())
		}
	}
}

// Difference returns the plugins that a peer must tear down, newest first, and those that it
// must then set up, in order. A replaced plugin is in both lists.
func (c *Catalog) Difference(address string, accepts func(ID) bool) (stale []ID, missing []*Upload) {
	versions := maps.Clone(c.recipientAt(address).versions)
	maps.DeleteFunc(versions, func(id ID, _ int64) bool { return !accepts(id) })

	for _, u := range c.uploads {
		switch {
		case u.disabled() || !accepts(u.ID):
		case versions[u.ID] == u.Version():
			delete(versions, u.ID)
		default:
			missing = append(missing, u)
		}
	}

	stale = slices.SortedFunc(maps.Keys(versions), func(a, b ID) int {
		return cmp.Or(cmp.Compare(versions[b], versions[a]), strings.Compare(a.key(), b.key()))
	})
	return stale, missing
}

// SetNanny records a nanny's registration, which it does not repeat when its worker reconnects.
func (c *Catalog) SetNanny(address string, n record.Nanny) {
	c.recipientAt(address).nanny = &n
	c.records = append(c.records, record.Nannies.Put(address, n))
}

// Nanny returns what SetNanny recorded, or nil.
func (c *Catalog) Nanny(address string) *record.Nanny { return c.recipientAt(address).nanny }

// Forget discards what is known about the worker or nanny at an address.
func (c *Catalog) Forget(address string) {
	r := c.recipientAt(address)
	byKey := func(a, b ID) int { return strings.Compare(a.key(), b.key()) }
	for _, id := range slices.SortedFunc(maps.Keys(r.versions), byKey) {
		c.SetInstalled(address, id, NotInstalled)
	}

	if r.nanny != nil {
		c.records = append(c.records, record.Nannies.Delete(address))
	}
	delete(c.recipients, address)
}

// ForgetEnvironment records that a worker has none of a sent environment's plugins. id may be empty.
func (c *Catalog) ForgetEnvironment(address, id string) {
	for _, u := range c.uploads {
		if id != "" && u.Environment == id {
			c.SetInstalled(address, u.ID, NotInstalled)
		}
	}
}

// Rebind records that a worker has taken its plugins from other sent environments to this one. Those that the
// environment lacks, or has with other content, become stale.
func (c *Catalog) Rebind(address, environment string) {
	versions := c.recipientAt(address).versions
	byKey := func(a, b ID) int { return strings.Compare(a.key(), b.key()) }

	for _, from := range slices.SortedFunc(maps.Keys(versions), byKey) {
		if from.Environment == "" || from.Environment == environment {
			continue
		}

		to := from
		to.Environment = environment
		installed := slices.IndexFunc(c.uploads, func(u *Upload) bool { return u.ID == from && u.Version() == versions[from] })
		wanted := slices.IndexFunc(c.uploads, func(u *Upload) bool { return u.ID == to })

		version := int64(Unconfirmed)
		if installed >= 0 && wanted >= 0 && bytes.Equal(c.uploads[installed].Plugin.Plugin, c.uploads[wanted].Plugin.Plugin) {
			version = c.uploads[wanted].Version()
		}
		c.SetInstalled(address, to, version)
		c.SetInstalled(address, from, NotInstalled)
	}
}

// ForgetDeparted forgets excess peers that are registered neither now nor at the previous call.
func (c *Catalog) ForgetDeparted(registered map[string]bool) {
	for _, address := range slices.Sorted(maps.Keys(c.recipients)) {
		r := c.recipients[address]
		if r.departed && !registered[address] && len(c.recipients) > len(registered)+maxDeparted {
			c.Forget(address)
		}
		r.departed = !registered[address]
	}
}

func (c *Catalog) recoverRecipients(s *record.State) {
	for _, e := range record.Nannies.All(s) {
		c.recipientAt(e.Key).nanny = &e.Value
	}
	for _, e := range record.Installations.All(s) {
		id := ID{Role: Role(e.Value.Role), Go: e.Value.Go, Name: e.Value.Name, Environment: e.Value.Environment}
		c.recipientAt(e.Value.Address).versions[id] = e.Value.Version
	}
}

// adoptLegacy gives an upload a version, and assumes that the previous scheduler's workers have it.
func (c *Catalog) adoptLegacy(u *Upload) {
	u.state.Version = legacyVersion
	if u.disabled() {
		return
	}

	for _, address := range slices.Sorted(maps.Keys(c.previous.Workers)) {
		nanny := c.previous.Workers[address].Nanny
		if u.Role == Worker {
			c.SetInstalled(address, u.ID, legacyVersion)
		} else if u.Role == Nanny && nanny != "" {
			c.SetInstalled(nanny, u.ID, legacyVersion)
		}
	}
}
