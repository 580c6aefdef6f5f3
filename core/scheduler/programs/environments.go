package programs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/status"
)

// offerGrace is how long an environment is kept after an offer, which may precede its client's registration.
const offerGrace = 30 * time.Second

// offerEnvironment accepts a Python environment, and replies with the files that are missing.
func (p *Programs) offerEnvironment(ctx context.Context, m *delivery.Offer) (*delivery.OfferReply, error) {
	files := []delivery.Executable{{ID: m.Program, Name: "manifest", Size: m.ManifestSize}}
	if err := p.checkEnvironment(files); err != nil {
		return nil, err
	}

	store, err := p.openStore()
	if err != nil {
		return nil, err
	}
	store = store.ForData()

	reply := &delivery.OfferReply{Environment: true}
	missing, err := p.reserve(ctx, store, files)
	if err != nil {
		return nil, err
	}

	if len(missing) == 0 {
		manifest, err := readManifest(ctx, store, m.Program)
		if err != nil {
			return nil, err
		}

		files = describeFiles(files[0], manifest)
		if err := p.admit(ctx, store, files, manifest); err != nil {
			return nil, err
		}

		reply.New = p.addEnvironment(m, files, manifest)
		missing = p.holdAll(ctx, files) // a sweep may have released them before the environment was added
	}

	for _, x := range files {
		if slices.Contains(missing, x) {
			reply.Missing = append(reply.Missing, x.ID)
			reply.Ticket = p.allowUpload(x, reply.Ticket, true)
		} else {
			p.save(ctx, x.ID)
		}
	}
	return reply, nil
}

// admit returns an error if the cluster cannot take an environment, before any layer is uploaded.
func (p *Programs) admit(ctx context.Context, store *program.Store, files []delivery.Executable, m *environment.Manifest) error {
	if err := p.checkEnvironment(files); err != nil {
		return err
	}

	// A client repeats its offer when it reconnects, and must not be refused because of the workers of that moment.
	if p.filesOf(files[0].ID) == nil {
		if err := p.cluster.CheckWorkerRoom(ctx, m.Layers); err != nil {
			return err
		}
	}

	_, err := p.reserve(ctx, store, files)
	return err
}

// reserve holds the files that the store has, and makes room for the missing ones.
func (p *Programs) reserve(ctx context.Context, store *program.Store, files []delivery.Executable) ([]delivery.Executable, error) {
	missing := p.holdAll(ctx, files)
	if size := p.notUploading(missing); size > 0 {
		if err := store.MakeRoom(size); err != nil {
			return nil, fmt.Errorf("no room for the environment on the scheduler: %w", err)
		}
	}
	return missing, nil
}

func readManifest(ctx context.Context, store *program.Store, id string) (*environment.Manifest, error) {
	f, err := store.Open(ctx, id)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	return environment.ReadManifest(f.File)
}

// describeFiles returns an environment's manifest, described for `gdask programs`, and its distinct layers.
func describeFiles(manifest delivery.Executable, m *environment.Manifest) []delivery.Executable {
	manifest.Name = label(m.Name)
	manifest.OS = label("python" + m.PythonVersion())
	manifest.Arch = label(m.Send)

	files := []delivery.Executable{manifest}
	seen := map[string]bool{}
	for _, l := range m.Layers {
		if !seen[l.ID] {
			seen[l.ID] = true
			files = append(files, delivery.Executable{ID: l.ID, Name: label(l.Name), Size: l.Size})
		}
	}
	return files
}

// label returns s in a form that is safe to print. A directory's odd name must not keep its code from running.
func label(s string) string {
	if s != "" && isLabel(s) {
		return s
	}
	return fmt.Sprintf("%+.20q", s)
}

// checkEnvironment returns an error if the scheduler does not accept a manifest and its layers.
func (p *Programs) checkEnvironment(files []delivery.Executable) error {
	if p.options.Senders == options.Nobody {
		return fmt.Errorf("scheduler %s does not accept code from clients (programs.senders: %s); connect without send=, "+
			"and install the code on the workers", p.cluster.Address(), options.Nobody)
	}
	if m := files[0]; !program.ValidID(m.ID) || m.Size <= 0 || m.Size > environment.MaxManifestSize {
		return fmt.Errorf("invalid environment: ID %.70q, with a manifest of %d bytes; the limit is %d",
			m.ID, m.Size, environment.MaxManifestSize)
	}

	for _, x := range files {
		if p.options.MaxSize > 0 && x.Size > p.options.MaxSize {
			return fmt.Errorf("%s is %s when compressed, exceeding the limit of %s; increase programs.max-size on the "+
				`scheduler, or install it on the workers and use send="code"`,
				x.Name, units.FormatBytes(x.Size), units.FormatBytes(p.options.MaxSize))
		}
	}
	return nil
}

func (p *Programs) addEnvironment(m *delivery.Offer, files []delivery.Executable, manifest *environment.Manifest) (isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, other := range p.entries {
		if m.Base && other.base && other.id != m.Program {
			other.base = false
			p.cluster.Record(other.record())
		}
	}

	e := p.entryOf(m.Program)
	isNew = e.since.IsZero()
	if isNew {
		e.since = time.Now()
		p.log.Info("environment accepted", "environment", files[0].Name, "id", m.Program, "client", m.Client)
		p.cluster.RecordEvent(status.Event{
			Type: status.EnvironmentSent,
			Text: fmt.Sprintf("a client is sending Python environment %s (%.12s)", files[0].Name, m.Program),
		})
	}

	e.environment = true
	e.base = e.base || m.Base
	e.executables = files
	e.offeredAt = time.Now()
	e.codeKey = interpreter.CodeKey(manifest)
	if m.Client != "" {
		e.clients = remember(e.clients, m.Client)
	}

	p.cluster.Record(e.record())
	p.changed.Notify()
	return isNew
}

// notUploading returns the total size of the files for which no upload is expected.
func (p *Programs) notUploading(files []delivery.Executable) (size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, x := range files {
		if p.uploads[x.ID] == nil {
			size += x.Size
		}
	}
	return size
}

// findEnvironment returns an environment's manifest for a worker, once the scheduler has all its
// files. Clients are not asked for them, since they offer their environment whenever they connect.
func (p *Programs) findEnvironment(ctx context.Context, m *delivery.Find) (*delivery.FindReply, error) {
	timeout := time.NewTimer(responseTimeout)
	defer timeout.Stop()

	for expired := false; ; {
		changed := p.changed.Next()
		files := p.filesOf(m.Program)
		missing := p.holdAll(ctx, files)

		switch {
		case len(files) > 0 && len(missing) == 0:
			p.delivered(m)
			return &delivery.FindReply{Executable: files[0]}, nil
		case expired && len(missing) > 0 && p.notUploading(missing) == 0:
			return &delivery.FindReply{Pending: true}, nil
		case expired:
			return nil, fmt.Errorf("the scheduler no longer has all of environment %.12s, which was removed from its program store or "+
				"never fully sent; create a new client to send it again", m.Program)
		}

		select {
		case <-changed:
		case <-timeout.C:
			expired = true
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// filesOf returns the manifest and layers of an environment, or nil if it has not been accepted.
func (p *Programs) filesOf(id string) []delivery.Executable {
	p.mu.Lock()
	defer p.mu.Unlock()

	if e := p.entries[id]; e != nil && e.environment {
		return e.executables
	}
	return nil
}

// holdAll keeps files from being evicted until a sweep finds them unused. It restores those that
// have been deleted, if it can, and returns the rest.
func (p *Programs) holdAll(ctx context.Context, files []delivery.Executable) (missing []delivery.Executable) {
	if len(files) == 0 {
		return nil
	}
	store, err := p.openStore()
	if err != nil { // the next request reports it
		return files
	}

	for _, x := range files {
		if err := p.hold(ctx, store.ForData(), x); err != nil {
			missing = append(missing, x)
			if !errors.Is(err, program.ErrNotStored) {
				p.log.Warn("cannot keep a part of an environment", "layer", x.Name, "error", err)
			}
		}
	}
	return missing
}

func (p *Programs) hold(ctx context.Context, store *program.Store, x delivery.Executable) error {
	p.mu.Lock()
	old := p.held[x.ID]
	p.mu.Unlock()

	if old != nil && store.Has(x.ID) {
		return nil
	}

	err := p.restore(ctx, store, x)
	if old != nil { // a file that is open outlives its deletion
		err = copyToStore(ctx, store, x, io.NewSectionReader(old, 0, x.Size))
	}
	f, holdErr := store.Hold(ctx, x.ID, x.Size)
	if holdErr != nil {
		return cmp.Or(err, holdErr)
	}

	p.mu.Lock()
	old = p.held[x.ID]
	p.held[x.ID] = f
	p.mu.Unlock()

	if old != nil {
		_ = old.Close() // only read
	}
	return nil
}

// releaseUnneeded allows the eviction of the files that no needed environment has.
func (p *Programs) releaseUnneeded() {
	p.mu.Lock()
	defer p.mu.Unlock()

	needed := map[string]bool{}
	for _, e := range p.entries {
		if e.environment && (e.needed || time.Since(e.offeredAt) < offerGrace) {
			for _, x := range e.executables {
				needed[x.ID] = true
			}
		}
	}

	for id, f := range p.held {
		if !needed[id] {
			delete(p.held, id)
			_ = f.Close() // only read
		}
	}
}
