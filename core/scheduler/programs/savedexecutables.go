package programs

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// durable holds copies of executables for the next scheduler. The store is only a cache: other
// processes evict from it, and it does not move with the state directory.
type durable struct {
	directory string          // empty without a journal
	lock      chan struct{}   // held during changes
	failed    map[string]bool // executables whose failure has been logged
}

func (d *durable) path(id string) string { return filepath.Join(d.directory, id) }

func (d *durable) has(id string) bool {
	if d.directory == "" {
		return false
	}
	_, err := os.Lstat(d.path(id))
	return err == nil
}

func (d *durable) change(ctx context.Context, fn func()) {
	select {
	case d.lock <- struct{}{}:
		fn()
		<-d.lock
	case <-ctx.Done():
	}
}

func (d *durable) write(ctx context.Context, store *program.Store, id string) error {
	x, err := store.Open(ctx, id)
	if err != nil {
		return err
	}
	defer func() { _ = x.Close() }()

	_ = os.Mkdir(d.directory, 0o700) // it exists, or the write fails
	err = fsutil.WriteAtomic(d.path(id), fsutil.WriteOptions{Sync: true}, func(w io.Writer) error {
		_, err := io.Copy(w, x.File)
		return err
	})
	return errors.Join(err, fsutil.SyncDir(d.directory), fsutil.SyncDir(filepath.Dir(d.directory)))
}

// SaveIn makes executables durable in a directory. It must be called before any request is served.
func (p *Programs) SaveIn(directory string) {
	p.durable = durable{directory: directory, lock: make(chan struct{}, 1), failed: map[string]bool{}}
}

// save makes an executable durable if it is in the store. As with the journal, a failure does not stop the work.
func (p *Programs) save(ctx context.Context, id string) {
	d := &p.durable
	if d.directory == "" {
		return
	}

	d.change(ctx, func() {
		store, err := p.openStore()
		if err != nil || d.has(id) || !store.Has(id) {
			return
		}

		err = d.write(ctx, store, id)
		if err != nil && !d.failed[id] {
			d.failed[id] = true
			p.log.Warn("cannot save a program in the state directory; until a retry succeeds, "+
				"its tasks may fail after a restart", "executable", id, "error", err)
		}
	})
}

// restore copies a durable executable to the store, unless it is there.
func (p *Programs) restore(ctx context.Context, store *program.Store, x delivery.Executable) error {
	if x.ID == "" || store.Has(x.ID) || !p.durable.has(x.ID) {
		return nil
	}

	f, err := os.Open(p.durable.path(x.ID))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	w, err := store.Create(ctx, x.ID, x.Size)
	if w == nil || err != nil {
		return err
	}
	if _, err := io.Copy(w, f); err != nil {
		return errors.Join(err, w.Close())
	}
	return w.Commit(ctx)
}

// Sweep saves the programs that are needed, and deletes the durable copies of the others. inUse
// returns the IDs of the programs that the journal on disk refers to, and of the clients.
func (p *Programs) Sweep(ctx context.Context, inUse func() (ids map[string]bool, ok bool)) {
	var needed []string
	p.durable.change(ctx, func() { // a program that is saved after inUse must not be deleted
		ids, ok := inUse()
		if !ok {
			return
		}
		needed = p.markNeeded(ids)

		files, _ := os.ReadDir(p.durable.directory) // the next sweep tries again
		for _, f := range files {
			if !slices.Contains(needed, f.Name()) {
				_ = os.Remove(p.durable.path(f.Name()))
			}
		}
	})

	for _, id := range needed {
		p.save(ctx, id)
	}
}

// markNeeded returns the executables of the programs that are in use, or whose clients may use them again.
func (p *Programs) markNeeded(inUse map[string]bool) (executables []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, e := range p.entries {
		e.needed = inUse[e.id] || slices.ContainsFunc(e.clients, func(id string) bool { return inUse[id] })
		if e.needed {
			for _, x := range e.executables {
				executables = append(executables, x.ID)
			}
		}
	}
	return executables
}

// canSaveAll reports whether there is a journal, and all executables of an offer are acceptable.
func (p *Programs) canSaveAll(m *delivery.Offer) bool {
	return p.durable.directory != "" && p.checkExecutables(m) == nil
}
