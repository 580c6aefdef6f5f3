// Package dump writes cluster state to files that users and Dask's tools can read.
package dump

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// suffixes maps each format to the file extension that Dask uses for it.
var suffixes = map[string]string{"msgpack": ".msgpack.gz", "yaml": ".yaml", "json": ".json"}

// FileName returns the file name and format of a dump, appending the format's extension
// to path if it is missing. An empty format is inferred from the extension and defaults
// to msgpack.
func FileName(path, format string) (name, found string, err error) {
	if format == "" {
		for f, s := range suffixes {
			if strings.HasSuffix(path, s) {
				format = f
			}
		}
	}

	if format == "" {
		format = "msgpack"
	}

	suffix, ok := suffixes[format]
	if !ok {
		return "", "", fmt.Errorf("unsupported dump format %q: must be msgpack, yaml or json", format)
	}
	if !strings.HasSuffix(path, suffix) {
		path += suffix
	}
	return path, format, nil
}

// Write writes the msgpack value raw to w in the given format.
func Write(w io.Writer, format string, raw []byte) error {
	if format == "msgpack" {
		z := gzip.NewWriter(w)
		_, err := z.Write(raw)
		return errors.Join(err, z.Close())
	}

	v, err := Decode(raw)
	if err != nil {
		return err
	}

	b := bufio.NewWriter(w)
	if format == "yaml" {
		e := yaml.NewEncoder(b)
		e.SetIndent(2)
		err = errors.Join(e.Encode(v), e.Close())
	} else {
		e := json.NewEncoder(b)
		e.SetIndent("", "  ")
		err = e.Encode(v)
	}

	return errors.Join(err, b.Flush())
}

// Create atomically writes a dump to the named file in dir.
func Create(dir *os.Root, name, format string, raw []byte) error {
	return fsutil.WriteAtomic(name, fsutil.WriteOptions{Root: dir}, func(w io.Writer) error {
		return Write(w, format, raw)
	})
}
