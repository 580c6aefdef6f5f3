package environment

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// Fetch returns an environment's manifest. It asks the scheduler even if this host has the
// environment, because only the scheduler knows whether it is allowed to run.
func Fetch(ctx context.Context, fetcher *delivery.Fetcher, id string) (*Manifest, error) {
	found, err := fetcher.FindEnvironment(ctx, id)
	if err != nil {
		return nil, err
	}

	manifest, err := fetcher.OpenData(ctx, found)
	if err != nil {
		return nil, fmt.Errorf("fetch environment %.12s: %w", id, err)
	}
	defer func() { _ = manifest.Close() }()

	return ReadManifest(manifest)
}

// UnpackOptions customizes a directory.
type UnpackOptions struct {
	// Finish, if set, completes a new directory at dir, before it moves to final. It can add and
	// replace files, but must never write to an existing one, which other directories share.
	Finish func(dir, final string) error

	// Variant identifies everything that the result of Finish depends on, besides the layers.
	Variant string
}

// Directory has the files of a set of layers. It is not evicted before it is closed.
type Directory struct {
	Path string // absolute

	held []*program.Directory // the directory itself, and then its layers
}

// Close allows the directory to be evicted.
func (d *Directory) Close() (err error) {
	// This order has the directory evicted before its layers, which account for the shared files.
	for _, held := range d.held {
		err = errors.Join(err, held.Close())
	}

	d.held = nil
	return err
}

// keyLength is the number of hexadecimal digits in a directory's name. Paths must be short enough
// for #! lines and conda's prefixes.
const keyLength = 32

// key returns the name of the directory that has only this layer.
func (l Layer) key() string { return fmt.Sprintf("%.*s", keyLength, l.ID) }

// DirectoryKey returns the part of the path of Unpack's directory that identifies it on every host.
func DirectoryKey(layers []Layer, o UnpackOptions) string {
	identity := fmt.Appendf(nil, "%q", o.Variant)
	for _, l := range layers {
		identity = append(identity, l.ID...)
	}
	return fmt.Sprintf("%x", sha256.Sum256(identity))[:keyLength]
}

// CheckRoom returns an error if a store could not unpack an environment's layers, whatever it
// evicts. The interpreter does not count, since the host may have its own.
func CheckRoom(store *program.Store, layers []Layer) error {
	var unpacked, peak int64
	for _, role := range []Role{Code, Package} { // a role's archives can be evicted before the next is unpacked
		var archives int64
		for _, l := range layers {
			if l.Role != role {
				continue
			}

			unpacked += l.Unpacked
			if !store.HasDirectory(l.key()) {
				archives += l.Size
			}
		}
		peak = max(peak, unpacked+archives)
	}
	return store.CheckRoom(peak)
}

// Unpack returns a directory with the files of layers, which come from a manifest that Fetch
// returned. All processes that use the fetcher's store share the work and the result.
func Unpack(ctx context.Context, fetcher *delivery.Fetcher, layers []Layer, o UnpackOptions) (*Directory, error) {
	store, err := program.OpenStore(fetcher.Store)
	if err != nil {
		return nil, err
	}

	keys := []string{DirectoryKey(layers, o)}
	for _, l := range layers {
		keys = append(keys, l.key())
	}

	d := new(Directory)
	for _, key := range keys {
		held, err := store.HoldDirectory(ctx, key)
		if err != nil {
			return nil, errors.Join(err, d.Close())
		}
		d.held = append(d.held, held)
	}
	d.Path = d.held[0].Path

	cached := make([]cachedLayer, len(layers))
	for i, l := range layers {
		cached[i] = cachedLayer{Layer: l, dir: d.held[i+1]}
	}

	err = d.held[0].Ensure(ctx, func(dir string) error {
		if err := unpackLayers(ctx, fetcher, store, cached); err != nil {
			return err
		}

		keepBytecode(cached, d.Path)
		if err := linkLayers(ctx, cached, dir); err != nil || o.Finish == nil {
			return err
		}
		return o.Finish(dir, d.Path)
	})
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// cachedLayer is a layer and the directory that it is unpacked in.
type cachedLayer struct {
	Layer
	dir *program.Directory
}

// unpackLayers downloads and unpacks the layers that this host lacks.
func unpackLayers(ctx context.Context, fetcher *delivery.Fetcher, store *program.Store, layers []cachedLayer) error {
	var unpacked, download int64
	for _, l := range layers {
		if _, err := os.Stat(l.dir.Path); err == nil {
			continue
		}

		unpacked += l.Unpacked
		if archive, err := store.Hold(ctx, l.ID, l.Size); err == nil {
			defer func() { _ = archive.Close() }()
		} else {
			download += l.Size
		}
	}
	if err := store.MakeRoom(unpacked + download); err != nil {
		return fmt.Errorf("no room to unpack the environment: %w", err)
	}

	start := time.Now()
	err := inParallel(ctx, layers, func(ctx context.Context, l cachedLayer) error {
		return l.dir.Ensure(ctx, func(dir string) error {
			archive, err := fetcher.OpenData(ctx, delivery.Executable{ID: l.ID, Name: l.Name, Size: l.Size})
			if err != nil {
				return fmt.Errorf("fetch %s: %w", l.Name, err)
			}
			defer func() { _ = archive.Close() }()

			if err := extract(ctx, archive, l.Layer, dir); err != nil {
				return fmt.Errorf("unpack %s: %w", l.Name, err)
			}
			return nil
		})
	})

	if err == nil && unpacked > 0 {
		fetcher.Logger.Info("unpacked environment layers", "downloaded", download, "bytes", unpacked, "took", time.Since(start))
	}
	return err
}
