package process

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// executable identifies a program by path or by open file. An open file cannot be swapped
// after its checksum has been verified.
type executable struct {
	path  string   // passed to exec
	name  string   // argv[0]
	file  *os.File // passed to the process as descriptor 4; nil if executed by path
	close func()
}

// openExecutable opens the command's executable and verifies its checksum.
func openExecutable(c Command) (executable, error) {
	switch {
	case c.File != nil:
		return executableFromFile(c.File, cmp.Or(c.Path, c.File.Name()), func() {}), nil
	case c.Path == "":
		return ownExecutable()
	}

	open := os.Open
	if c.CheckAccess {
		open = func(path string) (*os.File, error) { return OpenExecutable(path, c.Checksum != "") }
	}

	f, err := open(c.Path)
	if err != nil {
		return executable{}, fmt.Errorf("open executable: %w", err)
	}

	if c.Checksum != "" {
		if err := verify(f, c.Path, c.Checksum); err != nil {
			return executable{}, errors.Join(err, f.Close())
		}
	}

	if c.Checksum == "" && isScript(f) {
		return executable{path: c.Path, name: c.Path, close: func() { _ = f.Close() }}, nil
	}

	return executableFromFile(f, c.Path, func() { _ = f.Close() }), nil
}

// isScript reports whether f starts with a shebang. Many scripts locate sibling files
// through $0, which holds their real path only if they are executed by path.
func isScript(f io.ReaderAt) bool {
	beginning := make([]byte, 2)
	_, err := f.ReadAt(beginning, 0)
	return err == nil && string(beginning) == "#!"
}

// OwnerUID returns the UID of a file's owner, or -1 if the platform has none.
func OwnerUID(st fs.FileInfo) int { return fsutil.OwnerUID(st) }
