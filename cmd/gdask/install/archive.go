package install

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// unpack copies the file from to the path to. If the file is an archive, it extracts the
// executable instead.
func (g *Getter) unpack(source Source, from, to string) error {
	if err := g.checkChecksum(source, from); err != nil {
		return err
	}
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	head := make([]byte, 4)
	n, err := io.ReadFull(f, head)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	switch head = head[:n]; {
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		return g.unpackFrom(zipArchive(f), to)
	case bytes.HasPrefix(head, []byte{0x1f, 0x8b}):
		return g.unpackFrom(tarArchive(f), to)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return g.copyTo(to, f)
}

// archive calls visit for each file in an archive until visit returns false.
type archive func(visit func(name string, mode fs.FileMode, content io.Reader) (more bool, err error)) error

// unpackFrom extracts the plugin from an archive to the path to.
func (g *Getter) unpackFrom(a archive, to string) error {
	var named, executable []string
	read := int64(0)
	err := a(func(name string, mode fs.FileMode, content io.Reader) (bool, error) {
		base := path.Base(name)
		isProgram := mode.Perm()&0o111 != 0 || path.Ext(base) == "" || path.Ext(base) == ".exe"
		if strings.HasPrefix(base, "gdask-plugin-") && isProgram {
			named = append(named, name)
		} else if mode.Perm()&0o111 != 0 {
			executable = append(executable, name)
		}
		n, err := io.Copy(io.Discard, io.LimitReader(content, g.limit()-read+1)) // a small archive can expand to large files
		if read += n; read > g.limit() {
			err = g.tooLarge()
		}
		return true, err
	})
	if err != nil {
		return fmt.Errorf("reading archive: %w", err)
	}
	if len(named) == 0 {
		named = executable
	}
	switch {
	case len(named) == 0:
		return errors.New("archive contains no executable such as gdask-plugin-worker-mine")
	case len(named) > 1:
		slices.Sort(named)
		return fmt.Errorf("archive contains multiple executables: %s; unpack it and install them individually", strings.Join(named, ", "))
	}
	return a(func(name string, _ fs.FileMode, content io.Reader) (bool, error) {
		if name != named[0] {
			return true, nil
		}
		return false, g.copyTo(to, content)
	})
}

func tarArchive(f io.ReadSeeker) archive {
	return func(visit func(string, fs.FileMode, io.Reader) (bool, error)) error {
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return err
		}
		unzipped, err := gzip.NewReader(bufio.NewReader(f))
		if err != nil {
			return err
		}
		for files := tar.NewReader(unzipped); ; {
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

func zipArchive(f *os.File) archive {
	return func(visit func(string, fs.FileMode, io.Reader) (bool, error)) error {
		info, err := f.Stat()
		if err != nil {
			return err
		}
		files, err := zip.NewReader(f, info.Size())
		if err != nil {
			return err
		}
		for _, file := range files.File {
			if !file.Mode().IsRegular() {
				continue
			}
			content, err := file.Open()
			if err != nil {
				return err
			}
			more, err := visit(file.Name, file.Mode(), content)
			if err = errors.Join(err, content.Close()); err != nil || !more {
				return err
			}
		}
		return nil
	}
}
