package environment

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
)

const (
	// maxWindow limits the memory that decompressing a layer takes.
	maxWindow = 64 << 20

	// maxLinkBytes limits the paths of a layer's symbolic links, which wait in memory for its end.
	maxLinkBytes = 256 << 20

	bufferSize = 256 << 10
)

// writeArchive writes files without their times and owners, and returns their total size.
func writeArchive(ctx context.Context, w io.Writer, files []file) (unpacked int64, err error) {
	archive := tar.NewWriter(w)
	buffer := make([]byte, bufferSize)

	for _, f := range files {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}

		if f.target != "" {
			err = archive.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: f.name, Linkname: f.target})
		} else {
			err = writeFile(archive, f, buffer)
		}
		if err != nil {
			return 0, err
		}
		unpacked += f.size
	}
	return unpacked, archive.Close()
}

func writeFile(archive *tar.Writer, f file, buffer []byte) error {
	var source io.Reader = strings.NewReader(f.content)
	if f.content == "" {
		opened, err := os.Open(f.source)
		if err != nil {
			return err
		}
		defer func() { _ = opened.Close() }()
		source = opened
	}

	header := &tar.Header{Typeflag: tar.TypeReg, Name: f.name, Size: f.size, Mode: 0o644}
	if f.executable {
		header.Mode = 0o755
	}
	if err := archive.WriteHeader(header); err != nil {
		return err
	}

	n, err := io.CopyBuffer(archive, io.LimitReader(source, f.size+1), buffer)
	if errors.Is(err, tar.ErrWriteTooLong) || (err == nil && n != f.size) {
		return fmt.Errorf("%s changed while it was being read; try again", f.source)
	}
	return err
}

// checkLink returns an error if a symbolic link could lead out of its directory tree. In a clean
// target, ".." comes only first, so it applies to the link's parents, which are never links.
func checkLink(name, target string) error {
	isRelative := !path.IsAbs(target) && !strings.ContainsAny(target, `\:`)
	if !isRelative || path.Clean(target) != target || !filepath.IsLocal(path.Join(path.Dir(name), target)) {
		return fmt.Errorf("symbolic link %q points to %q, outside the environment", name, target)
	}
	return nil
}

// modTime returns the modification time of a layer's files, between 2004 and 2021. Python trusts
// bytecode if the source has the same time and size, so the time depends on the contents.
// gdask_tasks/sentfiles.py takes a file with a later time for one that a task has written.
func (l *Layer) modTime() time.Time {
	n, _ := strconv.ParseInt(l.ID[:8], 16, 64) // the ID is valid
	return time.Unix(1<<30+(n>>4)*2, 0)        // some file systems store only even seconds
}

// extract unpacks a layer's archive into an empty directory.
func extract(ctx context.Context, compressed io.Reader, l Layer, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()

	decoder, err := zstd.NewReader(bufio.NewReaderSize(compressed, bufferSize),
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderLowmem(false))
	if err != nil {
		return err
	}
	defer decoder.Close()

	archive := tar.NewReader(decoder)
	buffer := make([]byte, bufferSize)
	parent := parentDir{root: root}
	defer parent.close()
	links := pendingLinks{limit: maxLinkBytes}

	for files, bytes := l.Files, l.Unpacked; ctx.Err() == nil; files-- {
		header, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF) && files == 0 && bytes == 0:
			return links.create(root)
		case err != nil:
			return fmt.Errorf("incomplete archive: %w", err)
		case files <= 0 || header.Size < 0 || header.Size > bytes:
			return fmt.Errorf("archive exceeds the %d files and %d bytes that its manifest declares", l.Files, l.Unpacked)
		case !isLocalName(header.Name):
			return fmt.Errorf("file name %q is outside the environment", header.Name)
		}
		bytes -= header.Size

		if err := parent.enter(path.Dir(header.Name)); err != nil {
			return err
		}

		switch header.Typeflag {
		case tar.TypeSymlink:
			if err := links.add(header); err != nil {
				return err
			}
		case tar.TypeReg:
			if err := extractFile(parent.dir, header, archive, buffer, l.modTime()); err != nil {
				return err
			}
		default:
			return fmt.Errorf("%q is neither a file nor a symbolic link", header.Name)
		}
	}
	return context.Cause(ctx)
}

// parentDir keeps the directory of successive entries open, because a Root resolves a path one
// element at a time.
type parentDir struct {
	root, dir *os.Root
	name      string
}

func (p *parentDir) enter(name string) (err error) {
	if name == p.name {
		return nil
	}
	if err := p.root.MkdirAll(name, 0o755); err != nil {
		return err
	}

	p.close()
	p.name = name
	p.dir, err = p.root.OpenRoot(name)
	return err
}

func (p *parentDir) close() {
	if p.dir != nil {
		_ = p.dir.Close() // a directory has nothing to flush
	}
}

// extractFile creates a file that is read-only, since other environments will share it.
func extractFile(parent *os.Root, header *tar.Header, content io.Reader, buffer []byte, modTime time.Time) error {
	mode := fs.FileMode(0o444)
	if header.Mode&0o100 != 0 {
		mode = 0o555
	}

	name := path.Base(header.Name)
	f, err := parent.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}

	_, err = io.CopyBuffer(struct{ io.Writer }{f}, content, buffer) // hides ReadFrom, which allocates its own buffer
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return parent.Chtimes(name, time.Time{}, modTime)
}

// pendingLinks holds the symbolic links of a layer that is being unpacked.
type pendingLinks struct {
	links       []pendingLink
	size, limit int // bytes in their paths
}

type pendingLink struct{ name, target string }

func (p *pendingLinks) add(header *tar.Header) error {
	p.size += len(header.Name) + len(header.Linkname)
	if p.size > p.limit {
		return fmt.Errorf("the paths of %d symbolic links take %d bytes, and the limit is %d; send fewer links",
			len(p.links)+1, p.size, p.limit)
	}

	// Each string may be part of an extended header of 1 MiB, which compresses to a few bytes.
	p.links = append(p.links, pendingLink{name: strings.Clone(header.Name), target: strings.Clone(header.Linkname)})
	return nil
}

// create runs after all files and directories exist, so that nothing is written through a link.
func (p *pendingLinks) create(root *os.Root) error {
	for _, link := range p.links {
		if err := checkLink(link.name, link.target); err != nil {
			return err
		}
		if err := root.Symlink(link.target, link.name); err != nil {
			return err
		}
	}
	return nil
}
