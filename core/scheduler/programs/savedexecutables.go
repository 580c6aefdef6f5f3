package programs

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// savedExecutables holds copies of executables for the next scheduler. The store is only a cache: other
// processes evict from it, and it does not move with the state directory.
type savedExecutables struct {
	directory string          // empty without a journal
	lock      chan struct{}   // held during changes
	failed    map[string]bool // executables whose failure has been logged
}

func (d *savedExecutables) path(id string) string { return filepath.Join(d.directory, id) }

func (d *savedExecutables) has(id string) bool {
	if d.directory == "" {
		return false
	}
	_, err := os.Lstat(d.path(id))
	return err == nil
}

func (d *savedExecutables) change(ctx context.Context, fn func()) {
	select {
	case d.lock <- struct{}{}:
		fn()
		<-d.lock
	case <-ctx.Done():
	}
}

// write saves a file of the store. layer is the open file if it belongs to an environment.
func (d *savedExecutables) write(ctx context.Context, store *program.Store, id string, layer *os.File) (err error) {
	_ = os.Mkdir(d.directory, 0o700) // it exists, or the write fails

	// Layers are large, and are saved again for each run of a client, so they share the store's file if possible.
	if layer == nil || layer.Sync() != nil || os.Link(layer.Name(), d.path(id)) != nil {
		err = d.copyFrom(ctx, store, id)
	}
	return errors.Join(err, fsutil.SyncDir(d.directory), fsutil.SyncDir(filepath.Dir(d.directory)))
}

func (d *savedExecutables) copyFrom(ctx context.Context, store *program.Store, id string) error {
	x, err := store.ForData().Open(ctx, id)
	if err != nil {
		return err
	}
	defer func() { _ = x.Close() }()

	return fsutil.WriteAtomic(d.path(id), fsutil.WriteOptions{Sync: true}, func(w io.Writer) error {
		_, err := io.Copy(w, x.File)
		return err
	})
}

// SaveIn makes executables durable in a directory. It must be called before any request is served.
func (p *Programs) SaveIn(directory string) {
	p.saved.directory = directory
}

// save makes an executable durable if it is in the store. As with the journal, a failure does not stop the work.
func (p *Programs) save(ctx context.Context, id string) {
	d := &p.saved
	if d.directory == "" {
		return
	}

	p.mu.Lock()
	layer := p.held[id]
	p.mu.Unlock()

	d.change(ctx, func() {
		store, err := p.openStore()
		if err != nil || d.has(id) || !store.Has(id) {
			return
		}

		err = d.write(ctx, store, id, layer)
		if err != nil && !d.failed[id] {
			d.failed[id] = true
			p.log.Warn("cannot save a program in the state directory; until a retry succeeds, "+
				"its tasks may fail after a restart", "executable", id, "error", err)
		}
	})
}

// restore copies a saved executable to the store, unless it is there.
func (p *Programs) restore(ctx context.Context, store *program.Store, x delivery.Executable) error {
	if x.ID == "" || store.Has(x.ID) || !p.saved.has(x.ID) {
		return nil
	}

	f, err := os.Open(p.saved.path(x.ID))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	return copyToStore(ctx, store, x, f)
}

func copyToStore(ctx context.Context, store *program.Store, x delivery.Executable, content io.Reader) error {
	w, err := store.Create(ctx, x.ID, x.Size)
	if w == nil || err != nil {
		return err
	}
	if _, err := io.Copy(w, content); err != nil {
		return errors.Join(err, w.Close())
	}
	return w.Commit(ctx)
}

// Sweep saves the programs that are needed, and deletes the saved copies of the others. It also
// keeps needed environments in the store. inUse returns the IDs of the programs that the journal
// on disk refers to, and of the clients.
func (p *Programs) Sweep(ctx context.Context, inUse func() (ids map[string]bool, ok bool)) {
	p.mu.Lock()
	idle := p.saved.directory == "" && len(p.entries) == 0 && len(p.held) == 0
	p.mu.Unlock()
	if idle {
		return
	}

	var needed []string
	var layers []delivery.Executable
	p.saved.change(ctx, func() { // a program that is saved after inUse must not be deleted
		ids, ok := inUse()
		if !ok {
			return
		}
		needed, layers = p.markNeeded(ids)
		p.releaseUnneeded()

		files, _ := os.ReadDir(p.saved.directory) // the next sweep tries again
		for _, f := range files {
			if !slices.Contains(needed, f.Name()) {
				_ = os.Remove(p.saved.path(f.Name()))
			}
		}
	})

	p.holdAll(ctx, layers)
	for _, id := range needed {
		p.save(ctx, id)
	}
}

// markNeeded returns the executables of the programs that are in use, or whose clients may use them again.
// layers has those that belong to environments.
func (p *Programs) markNeeded(inUse map[string]bool) (executables []string, layers []delivery.Executable) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, e := range p.entries {
		e.needed = inUse[e.id] || slices.ContainsFunc(e.clients, func(id string) bool { return inUse[id] })
		if e.environment {
			uploading := slices.ContainsFunc(e.executables, func(x delivery.Executable) bool { return p.uploads[x.ID] != nil })
			e.needed = e.needed || e.base || uploading || time.Since(e.offeredAt) < offerGrace
		}

		if e.needed && e.environment {
			layers = append(layers, e.executables...)
		}
		if e.needed {
			for _, x := range e.executables {
				executables = append(executables, x.ID)
			}
		}
	}
	return executables, layers
}

// canSaveAll reports whether there is a journal, and all executables of an offer are acceptable.
func (p *Programs) canSaveAll(m *delivery.Offer) bool {
	return p.saved.directory != "" && p.checkExecutables(m) == nil
}
