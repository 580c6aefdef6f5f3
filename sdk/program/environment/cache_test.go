package environment

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

// host is a worker's machine that downloads straight from a client's store.
type host struct {
	*delivery.Fetcher
	t         *testing.T
	client    program.StoreOptions
	downloads atomic.Int32
}

func newHost(t *testing.T) *host {
	t.Helper()
	h := &host{t: t, client: newStore(t)}
	source := must(program.OpenStore(h.client))
	h.Fetcher = &delivery.Fetcher{
		Store:  newStore(t),
		Logger: hclog.NewNullLogger(),
		Call: func(_ context.Context, request wire.Msg, reply wire.Body) (err error) {
			h.downloads.Add(1)
			read := request.(*delivery.Read)
			reply.(*delivery.ReadReply).Data, err = source.ReadAt(read.ID, read.Offset, 1<<16)
			return err
		},
	}
	return h
}

func (h *host) pack(layers ...LayerSpec) []Layer {
	return must(Pack(h.t.Context(), h.client, newSpec(layers...), nil)).Manifest.Layers
}

func (h *host) unpack(layers ...LayerSpec) *Directory {
	d := must(Unpack(h.t.Context(), h.Fetcher, h.pack(layers...), UnpackOptions{}))
	h.t.Cleanup(func() { d.Close() })
	return d
}

func (d *Directory) read(name string) string {
	content, _ := os.ReadFile(filepath.Join(d.Path, name))
	return string(content)
}

func TestUnpack_OncePerHost(t *testing.T) {
	h := newHost(t)
	python := newLayer(t, Interpreter, "bin/python3", "python", "lib/shared.py", "first")
	os.Chmod(python.Files[0][1], 0o755)
	python.Files = append(python.Files, []string{"lib/python", "", "../bin/./python3"})
	layers := h.pack(python, newLayer(t, Package, "lib/shared.py", "last"))

	var finished atomic.Int32
	o := UnpackOptions{Finish: func(dir, final string) error {
		finished.Add(1)
		return os.WriteFile(filepath.Join(dir, "home"), []byte(final), 0o644)
	}}

	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			d := must(Unpack(t.Context(), h.Fetcher, layers, o))
			defer d.Close()

			isExecutable := must(os.Stat(d.Path+"/lib/python")).Mode()&0o100 != 0
			if !isExecutable || d.read("lib/python") != "python" || d.read("lib/shared.py") != "last" || d.read("home") != d.Path {
				t.Error("the directory has the wrong contents")
			}
		})
	}

	workers.Wait()
	if h.downloads.Load() != 2 || finished.Load() != 1 {
		t.Errorf("got %d downloads and %d builds, want 2 and 1", h.downloads.Load(), finished.Load())
	}
}

func TestUnpack_KeepsBytecodeOfUnchangedLayers(t *testing.T) {
	defer func() { hardLink = os.Link }()

	for _, link := range []func(string, string) error{os.Link, func(string, string) error { return errors.ErrUnsupported }} {
		hardLink = link
		h := newHost(t)
		library := newLayer(t, Package, "p/same.py", "1")
		old := h.unpack(library, newLayer(t, Code, "p/edited.py", "RATE = 2"))
		write(t, old.Path+"/p/__pycache__/same.cpython-311.pyc", "compiled")
		write(t, old.Path+"/p/__pycache__/edited.cpython-311.pyc", "stale")

		d := h.unpack(library, newLayer(t, Code, "p/edited.py", "RATE = 3"))
		sameTime := func(name string) bool {
			return must(os.Stat(old.Path + name)).ModTime().Equal(must(os.Stat(d.Path + name)).ModTime())
		}
		if d.read("p/__pycache__/same.cpython-311.pyc") != "compiled" || !sameTime("/p/same.py") || h.downloads.Load() != 3 {
			t.Error("an unchanged layer must be compiled or downloaded again")
		}
		if d.read("p/__pycache__/edited.cpython-311.pyc") != "" || sameTime("/p/edited.py") {
			t.Error("an edited file can get the old bytecode")
		}
	}
}

func TestUnpack_EvictsOnlyUnusedDirectories(t *testing.T) {
	h := newHost(t)
	h.Store.Size = 250_000
	large := func(c string) LayerSpec { return newLayer(t, Package, "x", strings.Repeat(c, 100_000)) }
	a, b := h.unpack(large("a")), h.unpack(large("b"))

	_, err := Unpack(t.Context(), h.Fetcher, h.pack(large("c")), UnpackOptions{})
	if err == nil || !strings.Contains(err.Error(), "programs.store-size") {
		t.Errorf("got %v from a full store", err)
	}

	b.Close()
	if c := h.unpack(large("c")); a.read("x") == "" || b.read("x") != "" || c.read("x") == "" {
		t.Error("the wrong directory was evicted")
	}
}

func TestUnpack_ReplacesIncompleteDirectories(t *testing.T) {
	h := newHost(t)
	layer := newLayer(t, Code, "a.py", "content")

	_, err := Unpack(t.Context(), h.Fetcher, h.pack(layer), UnpackOptions{Finish: func(dir, _ string) error {
		write(t, dir+"/half", "done")
		return context.Canceled
	}})
	d := h.unpack(layer)
	if err == nil || d.read("half") != "" {
		t.Errorf("an interrupted directory was used (error: %v)", err)
	}

	// A power failure leaves empty files.
	os.Chmod(d.Path+"/a.py", 0o644)
	write(t, d.Path+"/a.py", "")
	if got := h.unpack(layer).read("a.py"); got != "content" {
		t.Errorf("got %q", got)
	}
}
