package programs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// List returns the accepted programs, newest first. The clients and workers it lists may
// no longer be connected.
func (p *Programs) List() []delivery.Info {
	store, err := p.openStore()

	p.mu.Lock()
	defer p.mu.Unlock()

	list := make([]delivery.Info, 0, len(p.entries))
	for _, e := range p.entries {
		if e.since.IsZero() {
			continue
		}

		info := delivery.Info{
			ID:      e.id,
			Name:    e.executables[0].Name,
			Since:   message.UnixSeconds(e.since),
			Clients: slices.Clone(e.clients),
			Workers: slices.Clone(e.workers),

			Environment: e.environment,
			CodeKey:     e.codeKey,
		}

		for _, x := range e.executables {
			platform := x.OS + "/" + x.Arch
			if x.OS == "" {
				platform = "any"
			}
			info.Platforms = append(info.Platforms, platform)
			info.Size += x.Size
			info.Stored = info.Stored || p.saved.has(x.ID) || (err == nil && store.Has(x.ID))
		}

		if e.environment { // its layers are parts, not alternatives
			info.Platforms = info.Platforms[:1]
		}

		list = append(list, info)
	}

	slices.SortFunc(list, func(a, b delivery.Info) int {
		return cmp.Or(cmp.Compare(b.Since, a.Since), strings.Compare(a.ID, b.ID))
	})

	return list
}

// Remove removes the program with the given ID, ID prefix or unique name. Workers that
// already started the program keep running it, and it is accepted again if a client
// offers it.
func (p *Programs) Remove(name string) (delivery.Info, error) {
	var found []delivery.Info
	for _, info := range p.List() {
		if info.Name == name || (len(name) >= minShortID && strings.HasPrefix(info.ID, name)) {
			found = append(found, info)
		}
	}

	switch {
	case len(found) == 0:
		return delivery.Info{}, fmt.Errorf("program %q not found; run `gdask programs` to list programs", name)
	case len(found) > 1:
		return delivery.Info{}, fmt.Errorf("%d programs match %q; specify an ID, such as %.12s",
			len(found), name, found[0].ID)
	}

	store, err := p.openStore()
	if err != nil {
		return delivery.Info{}, err
	}

	p.mu.Lock()
	e := p.entries[found[0].ID]
	delete(p.entries, found[0].ID)
	p.cluster.Record(record.Programs.Delete(found[0].ID))
	p.changed.Notify()
	p.mu.Unlock()

	if e == nil {
		return found[0], nil
	}

	p.releaseUnneeded() // layers that other environments need stay locked
	for _, x := range e.executables {
		removeErr := store.Remove(x.ID)
		if removeErr != nil && !errors.Is(removeErr, program.ErrNotStored) && !errors.Is(removeErr, program.ErrInUse) {
			err = errors.Join(err, removeErr)
		}
	}

	return found[0], err
}

// minShortID is the minimum length of an ID prefix.
const minShortID = 4
