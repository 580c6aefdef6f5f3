// Package install fetches plugin executables from files, URLs and Go source code.
package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/units"
)

// Getter fetches executables.
type Getter struct {
	Environ   []string  // environment for the go command, proxy selection and .netrc
	Messages  io.Writer // receives progress of slow operations
	AllowHTTP bool      // allow HTTP for any host, not just loopback
	LockDir   string    // lock file directory; paths under it are recorded as relative
	Checksum  string    // optional expected "sha256:..." of the file or download
	Platform  string    // platform to build source code for, such as linux/arm64; default this machine's

	stallTimeout time.Duration // idle timeout for downloads; default 1 minute
	maxSize      int64         // size limit in bytes for downloads and executables; default 1 GiB
}

// Getter defaults.
const (
	defaultStallTimeout = time.Minute
	defaultMaxSize      = 1 << 30
)

// Executable is a fetched file and its lock file entry.
type Executable struct {
	Path      string
	BuiltFrom catalog.BuildSource
	lockfile.Binary
}

// Get fetches an executable into the empty directory dir. built is its existing lock file
// entry, if any, which selects the Go release for building from source.
func (g *Getter) Get(ctx context.Context, from Source, dir string, built lockfile.Binary) (e Executable, err error) {
	e = Executable{Path: filepath.Join(dir, "plugin")}
	e.Source, e.Omitted = from.locked(g.LockDir)

	switch from.kind {
	case module, folder:
		if g.Checksum != "" {
			return e, fmt.Errorf("--sha256 applies only to files and URLs, but %s is source code", from)
		}
		if from.kind == folder { // before the build, so that an edit during it counts as a change
			e.BuiltFrom = catalog.ReadBuildSource(string(from.text))
		}
		err = g.build(ctx, from, &e, built)
	case address:
		download := filepath.Join(dir, "download")
		if err := g.download(ctx, from.text, download); err != nil {
			return e, err
		}
		err = g.unpack(ctx, from, download, e.Path)
	default:
		err = g.unpack(ctx, from, string(from.text), e.Path)
	}
	if err != nil {
		return e, err
	}

	if err := os.Chmod(e.Path, 0o755); err != nil {
		return e, err
	}

	e.Checksum, err = process.Checksum(e.Path)
	return e, err
}

// checkChecksum returns an error if the file does not match the expected checksum.
func (g *Getter) checkChecksum(from Source, path string) error {
	if g.Checksum == "" {
		return nil
	}

	got, err := process.Checksum(path)
	if err != nil {
		return err
	}
	if got != g.Checksum {
		return fmt.Errorf("checksum mismatch for %s: got %s, expected %s", from, got, g.Checksum)
	}
	return nil
}

// copyTo writes r to a new file, enforcing the size limit.
func (g *Getter) copyTo(path string, r io.Reader) error {
	w, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o700)
	if err != nil {
		return err
	}

	n, err := io.Copy(w, io.LimitReader(r, g.limit()+1))
	if n > g.limit() {
		err = g.tooLarge()
	}
	return errors.Join(err, w.Close())
}

// getenv returns the value of a variable in g.Environ.
func (g *Getter) getenv(name string) string {
	for _, e := range slices.Backward(g.Environ) {
		if value, ok := strings.CutPrefix(e, name+"="); ok {
			return value
		}
	}
	return ""
}

func (g *Getter) limit() int64 {
	if g.maxSize > 0 {
		return g.maxSize
	}
	return defaultMaxSize
}

func (g *Getter) tooLarge() error {
	return fmt.Errorf("plugin exceeds the size limit of %s", units.FormatBytes(g.limit()))
}

// describeTimeout is how long a plugin has to describe itself.
const describeTimeout = time.Minute

// Describe runs the executable at path and returns its description.
func Describe(ctx context.Context, path string, environ []string) (d sdk.Description, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, describeTimeout,
		fmt.Errorf("no response within %s", units.FormatDuration(describeTimeout)))
	defer cancel()

	cmd := exec.CommandContext(ctx, path, "describe")
	cmd.Env = process.Environment(environ, nil, nil)

	out, err := process.Output(ctx, cmd)
	if problem := process.ExecutableProblem(path, cmd.Env); err != nil && problem != "" {
		return d, errors.New(problem)
	}
	if err == nil {
		err = json.Unmarshal(out, &d)
	}

	if err != nil || d.Kind == "" || d.Name == "" {
		text := ""
		if err != nil {
			text = " (" + strings.TrimSpace(err.Error()) + ")"
		}
		return d, fmt.Errorf("not a gdask plugin: running it with the argument \"describe\" did not print a description%s",
			text)
	}
	return d, nil
}
