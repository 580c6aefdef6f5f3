package environment

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// linkLayers fills an empty directory with the files of layers.
func linkLayers(ctx context.Context, layers []cachedLayer, dir string) error {
	var symlinks [][2]string
	for _, l := range slices.Backward(layers) {
		err := filepath.WalkDir(l.dir.Path, func(from string, entry fs.DirEntry, err error) error {
			if err := errors.Join(err, context.Cause(ctx)); err != nil {
				return err
			}

			to := dir + strings.TrimPrefix(from, l.dir.Path)
			switch {
			case entry.IsDir():
				return os.MkdirAll(to, 0o755) //nolint:gosec // dir is private, and gets its symbolic links last
			case entry.Type() == fs.ModeSymlink:
				symlinks = append(symlinks, [2]string{from, to})
				return nil
			case l.Role == Code && !slices.Contains([]string{".py", ".pyc", ".so"}, filepath.Ext(from)):
				// A task that runs as root can overwrite a project's data file, which must not change other environments.
				return copyFile(from, to)
			}
			return linkFile(from, to)
		})
		if err != nil {
			return fmt.Errorf("unpack %s: %w", l.Name, err)
		}
	}

	// Symbolic links come last, so that nothing is written through one.
	for _, link := range symlinks {
		target, err := os.Readlink(link[0])
		if err == nil {
			err = os.Symlink(target, link[1])
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// hardLink is replaced in tests.
var hardLink = os.Link

// linkFile links or else copies a file, unless the destination exists.
func linkFile(from, to string) error {
	err := hardLink(from, to)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return nil
	}
	return copyFile(from, to)
}

// copyFile copies a file, unless the destination exists or the source has just gone, as the
// temporary files of another process's copy do.
func copyFile(from, to string) error {
	if _, err := os.Lstat(to); err == nil {
		return nil
	}

	source, err := os.Open(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }()

	info, err := source.Stat()
	if err != nil {
		return err
	}

	err = fsutil.WriteAtomic(to, fsutil.WriteOptions{Mode: info.Mode()}, func(w io.Writer) error {
		_, err := io.Copy(w, source)
		return err
	})
	if err != nil {
		return err
	}
	return os.Chtimes(to, time.Time{}, info.ModTime())
}

// keepBytecode adds to each layer the bytecode that Python has written for it in the directory that
// last used it, and records that next does now. A failure only means that Python compiles again.
func keepBytecode(layers []cachedLayer, next string) {
	byTime := map[int64]string{}
	previous := map[string]bool{}
	for _, l := range layers {
		byTime[l.modTime().Unix()] = l.dir.Path

		record := l.dir.Path + ".last"
		if dir, err := os.ReadFile(record); err == nil {
			previous[string(dir)] = true
		}
		_ = os.WriteFile(record, []byte(next), 0o600)
	}

	for dir := range previous {
		_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error {
			if strings.HasSuffix(name, ".pyc") && filepath.Base(filepath.Dir(name)) == "__pycache__" {
				keepCompiled(dir, name, byTime)
			}
			return nil
		})
	}
}

// keepCompiled adds a bytecode file in dir to the layer that its source came from. The source's
// time identifies that layer, and excludes a file that has been replaced.
func keepCompiled(dir, name string, layerByTime map[int64]string) {
	module, _, _ := strings.Cut(filepath.Base(name), ".")
	source := filepath.Join(name, "..", "..", module+".py")

	info, err := os.Lstat(filepath.Join(dir, source))
	if err != nil {
		return
	}
	layer, ok := layerByTime[info.ModTime().Unix()]
	if !ok {
		return
	}

	if _, err := os.Lstat(filepath.Join(layer, source)); err == nil {
		_ = os.Mkdir(filepath.Join(layer, filepath.Dir(name)), 0o755)
		_ = linkFile(filepath.Join(dir, name), filepath.Join(layer, name))
	}
}
