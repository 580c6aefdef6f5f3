package environment

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/gdask/gdask/sdk/program"
)

// Packed is an environment in the local store.
type Packed struct {
	ID        string    `json:"id"`
	Size      int64     `json:"size"`      // bytes in the manifest
	Directory string    `json:"directory"` // has the manifest and the layers, named by their IDs
	Manifest  *Manifest `json:"manifest"`
}

// Pack adds an environment to a store. It reads only the layers in which a file has changed since
// an earlier call. progress, if not nil, receives the number of bytes read so far and in total.
func Pack(ctx context.Context, o program.StoreOptions, spec *Spec, progress func(done, total int64)) (*Packed, error) {
	return packAt(ctx, time.Now(), o, spec, progress)
}

func packAt(ctx context.Context, now time.Time, o program.StoreOptions, spec *Spec, progress func(done, total int64)) (*Packed, error) {
	store, err := program.OpenStore(o)
	if err != nil {
		return nil, err
	}

	p := &packer{store: store.ForData(), start: now, progress: progress}
	defer p.release()

	m := &Manifest{Version: 1, Description: spec.Description}
	var contents [][]file
	for _, l := range spec.Layers {
		files, err := l.stat()
		if err != nil {
			return nil, fmt.Errorf("pack %s: %w", l.Name, err)
		}

		parts := [][]file{files}
		if l.Role == Code {
			parts = splitCode(files)
		}
		for _, part := range parts {
			m.Layers = append(m.Layers, Layer{Name: l.Name, Role: l.Role, Files: len(part)})
			contents = append(contents, part)
		}
	}

	if len(spec.Variables) > 0 {
		names, f, err := spec.variablesFile()
		if err != nil {
			return nil, err
		}

		m.Variables = names
		m.Layers = append(m.Layers, Layer{Name: "variables", Role: Code, Files: 1})
		contents = append(contents, []file{f})
	}

	// Earlier releases must refuse these settings, which they would ignore, and accept everything else.
	if m.Directory != "" || m.Variables != nil {
		m.Version = 2
	}

	var changed []int
	for i := range m.Layers {
		if !p.recall(ctx, &m.Layers[i], contents[i]) {
			changed = append(changed, i)
			p.total += totalSize(contents[i])
		}
	}

	err = inParallel(ctx, changed, func(ctx context.Context, i int) error { return p.pack(ctx, &m.Layers[i], contents[i]) })
	if err != nil {
		return nil, err
	}

	packed, err := p.putManifest(ctx, m)
	if err == nil && len(changed) > 0 {
		// A store that is too full for the cluster's limit is the scheduler's to report.
		_ = p.store.MakeRoom(0)
	}
	return packed, err
}

// packer is the state of one call to Pack.
type packer struct {
	store    *program.Store
	start    time.Time // before any file was examined
	progress func(done, total int64)
	encoders sync.Pool

	mu          sync.Mutex
	done, total int64
	held        []*os.File // keeps the environment from evicting itself
}

func (p *packer) hold(ctx context.Context, id string, size int64) error {
	f, err := p.store.Hold(ctx, id, size)
	if err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.held = append(p.held, f)
	return nil
}

func (p *packer) release() {
	for _, f := range p.held {
		_ = f.Close() // only read
	}
}

// noteKey returns the key under which the store remembers the layer for these versions of files.
func noteKey(files []file) string {
	const layerFormat = 1

	h := sha256.New()
	_, _ = fmt.Fprintln(h, layerFormat)
	for _, f := range files {
		_, _ = io.WriteString(h, f.name+"\x00"+f.source+"\x00"+f.target+"\x00"+f.version+"\x00")
	}
	return hex.EncodeToString(h.Sum(nil))
}

// recall completes l and returns true if the store already has a layer with these files.
func (p *packer) recall(ctx context.Context, l *Layer, files []file) bool {
	_, err := fmt.Fscan(bytes.NewReader(p.store.Note(noteKey(files))), &l.ID, &l.Size, &l.Unpacked)
	return err == nil && p.hold(ctx, l.ID, l.Size) == nil
}

// isRecent reports whether a file could change again without getting another timestamp.
func (p *packer) isRecent(f file) bool {
	resolution := 100 * time.Millisecond
	if f.changed.Nanosecond() == 0 { // probably a file server, whose clock may differ too
		resolution = time.Minute
	}
	return f.changed.After(p.start.Add(-resolution))
}

// pack writes a layer to the store and completes l.
func (p *packer) pack(ctx context.Context, l *Layer, files []file) (err error) {
	encoder, ok := p.encoders.Get().(*zstd.Encoder)
	if !ok {
		encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false))
		if err != nil {
			return err
		}
	}
	defer p.encoders.Put(encoder)

	l.ID, l.Size, err = p.store.Put(ctx, func(w io.Writer) (err error) {
		encoder.Reset(w)
		if l.Unpacked, err = writeArchive(ctx, io.MultiWriter(encoder, p), files); err != nil {
			return err
		}
		return encoder.Close()
	})
	if err != nil {
		return fmt.Errorf("pack %s: %w", l.Name, err)
	}

	if !slices.ContainsFunc(files, p.isRecent) {
		p.store.SetNote(noteKey(files), fmt.Appendln(nil, l.ID, l.Size, l.Unpacked))
	}
	return p.hold(ctx, l.ID, l.Size)
}

// Write implements io.Writer, to count the bytes that have been packed.
func (p *packer) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.done = min(p.done+int64(len(b)), p.total) // headers are not part of the total
	if p.progress != nil {
		p.progress(p.done, p.total)
	}
	return len(b), nil
}

func (p *packer) putManifest(ctx context.Context, m *Manifest) (*Packed, error) {
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("invalid environment: %w", err)
	}

	// The ID must not depend on the order of the object's fields.
	var python any
	decoder := json.NewDecoder(bytes.NewReader(m.Python))
	decoder.UseNumber()
	err := decoder.Decode(&python)
	if err == nil {
		m.Python, err = json.Marshal(python)
	}
	if err != nil {
		return nil, err
	}

	id, size, err := p.store.Put(ctx, func(w io.Writer) error { return json.NewEncoder(w).Encode(m) })
	if err != nil {
		return nil, err
	}
	return &Packed{ID: id, Size: size, Directory: p.store.Dir(), Manifest: m}, p.hold(ctx, id, size)
}

// inParallel calls do for each item, a few at a time, and stops at the first error.
func inParallel[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var running sync.WaitGroup
	slots := make(chan struct{}, min(max(runtime.GOMAXPROCS(0), 2), 8))
	for _, item := range items {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}

		running.Go(func() {
			if err := do(ctx, item); err != nil {
				cancel(err)
			}
			<-slots
		})
	}

	running.Wait()
	return context.Cause(ctx)
}
