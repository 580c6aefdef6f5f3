package install

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/units"
)

const (
	maxIndex  = 16 << 20 // bytes of a zip file's directory, which is held in memory, and allowance for tar headers
	maxListed = 10       // file names in an error
)

// unpack copies the file from to the path to. If the file is compressed or an archive, it
// extracts the executable instead.
func (g *Getter) unpack(ctx context.Context, source Source, from, to string) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	what := "the file"
	if source.IsURL() {
		what = "the server's response"
	}

	outer, err := detect(bufio.NewReader(f))
	if err != nil {
		return err
	}
	if outer == formatText && !source.IsURL() {
		outer = formatProgram // the user's own script; Describe says what it lacks
	}
	if !slices.Contains([]format{formatProgram, formatZip, formatTar, formatGzip, formatBzip2}, outer) {
		return outer.refuse(what) // says more than a checksum mismatch would
	}

	if err := g.checkChecksum(source, from); err != nil {
		return err
	}
	if outer == formatZip {
		return g.extract(ctx, zipArchive(f), to)
	}

	open := func() (*bufio.Reader, error) { return g.decompress(ctx, f, outer) }
	content, err := open()
	inner := outer
	if err == nil && outer != formatProgram {
		inner, err = detect(content)
	}

	switch {
	case err != nil:
		return fmt.Errorf("reading archive: %w", err)
	case inner == formatTar:
		return g.extract(ctx, tarArchive(open), to)
	case inner != formatProgram:
		return inner.refuse(fmt.Sprintf("%s is %s whose content", what, outer))
	}

	if err = g.copyTo(to, content); err != nil && outer != formatProgram {
		return fmt.Errorf("reading archive: %w", err)
	}

	return err
}

// decompress returns the content of f from its start.
func (g *Getter) decompress(ctx context.Context, f io.ReaderAt, compression format) (_ *bufio.Reader, err error) {
	var r io.Reader = bufio.NewReader(io.NewSectionReader(f, 0, math.MaxInt64))
	switch compression {
	case formatGzip:
		r, err = gzip.NewReader(r)
	case formatBzip2:
		r = bzip2.NewReader(r)
	default:
	}

	left := g.limit() + maxIndex
	return bufio.NewReader(g.bounded(ctx, r, &left)), err
}

// bounded returns a reader that subtracts what it reads from left, and fails when that
// runs out or ctx is done. A small archive can expand to very large files.
func (g *Getter) bounded(ctx context.Context, r io.Reader, left *int64) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}

		n, err := r.Read(p)
		*left -= int64(n)
		if *left < 0 {
			return 0, g.tooLarge()
		}
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// archive calls visit for each regular file in an archive until visit returns false.
type archive func(visit func(name string, mode fs.FileMode, content io.Reader) (more bool, err error)) error

// rank rates how likely a file in an archive is the plugin, with 0 for not at all. The name
// counts most, then the content. Archives made on Windows have no executable bits.
func rank(name string, mode fs.FileMode, content format) (n int) {
	base := path.Base(strings.ReplaceAll(name, `\`, "/"))
	named := strings.HasPrefix(base, "gdask-plugin-")
	if mode.Perm()&0o111 != 0 || (named && (path.Ext(base) == "" || path.Ext(base) == ".exe")) {
		n++
	}
	if content == formatProgram && (named || n > 0) {
		n += 2
	}
	if named && n > 0 {
		n += 4
	}
	return n
}

// extract copies the plugin in an archive to the path to.
func (g *Getter) extract(ctx context.Context, a archive, to string) error {
	var best []string // names of the files with the highest rank
	var bestName string
	var bestFormat format
	bestRank := 0

	// The first pass ranks the files, and the second copies the best one.
	left := g.limit()
	buffer := bufio.NewReader(nil)
	err := a(func(name string, mode fs.FileMode, content io.Reader) (bool, error) {
		buffer.Reset(g.bounded(ctx, content, &left))
		found, err := detect(buffer)
		if err != nil {
			return false, err
		}

		n := rank(name, mode, found)
		if n > bestRank {
			best = nil
			bestName = name
			bestFormat = found
			bestRank = n
		}

		if n == bestRank && len(best) < maxListed {
			best = append(best, fmt.Sprintf("%.200s", name))
		} else if n == bestRank {
			best = append(best[:maxListed], "…")
		}

		_, err = io.Copy(io.Discard, buffer)
		return true, err
	})

	slices.Sort(best)

	switch names := strings.Join(best, ", "); {
	case err != nil:
		return fmt.Errorf("reading archive: %w", err)
	case len(best) == 0:
		return errors.New("archive contains no files")
	case bestRank == 0:
		return fmt.Errorf(
			"archive contains no executable such as gdask-plugin-worker-mine, only %s; unpack it and install the executable",
			names)
	case len(best) > 1:
		return fmt.Errorf("archive contains multiple executables: %s; unpack it and install them individually", names)
	case bestFormat != formatProgram && bestFormat != formatText:
		return bestFormat.refuse(names + " in the archive")
	}

	return a(func(name string, mode fs.FileMode, content io.Reader) (bool, error) {
		buffer.Reset(content)
		found, err := detect(buffer)

		// The rank must match too, because names can repeat.
		if err != nil || name != bestName || rank(name, mode, found) != bestRank {
			return true, err
		}
		return false, g.copyTo(to, buffer)
	})
}

func tarArchive(open func() (*bufio.Reader, error)) archive {
	return func(visit func(string, fs.FileMode, io.Reader) (bool, error)) error {
		content, err := open()
		if err != nil {
			return err
		}

		files := tar.NewReader(content)
		for {
			h, err := files.Next()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			if h.Typeflag != tar.TypeReg {
				continue
			}

			if more, err := visit(h.Name, h.FileInfo().Mode(), files); err != nil || !more {
				return err
			}
		}
	}
}

// zipIndex limits how much zip.NewReader may read.
type zipIndex struct {
	io.ReaderAt
	left int64
}

func (z *zipIndex) ReadAt(p []byte, offset int64) (int, error) {
	z.left -= int64(len(p))
	if z.left < 0 {
		return 0, fmt.Errorf("its list of files exceeds the size limit of %s", units.FormatBytes(maxIndex))
	}
	return z.ReaderAt.ReadAt(p, offset)
}

func zipArchive(f *os.File) archive {
	return func(visit func(string, fs.FileMode, io.Reader) (bool, error)) error {
		info, err := f.Stat()
		if err != nil {
			return err
		}

		index := &zipIndex{ReaderAt: f, left: maxIndex}
		files, err := zip.NewReader(index, info.Size())
		if err != nil {
			return err
		}
		index.left = math.MaxInt64

		for _, file := range files.File {
			if !file.Mode().IsRegular() {
				continue
			}

			content, err := file.Open()
			switch {
			case file.Flags&1 != 0:
				return errors.New("the zip archive is encrypted; unpack it and install the executable")
			case errors.Is(err, zip.ErrAlgorithm):
				return fmt.Errorf("the zip archive uses compression method %d, not Deflate; unpack it and install the executable",
					file.Method)
			case err != nil:
				return err
			}

			more, err := visit(file.Name, file.Mode(), content)
			_ = content.Close() // repeats the read error
			if err != nil || !more {
				return err
			}
		}

		return nil
	}
}
