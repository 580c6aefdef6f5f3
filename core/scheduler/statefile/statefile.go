// Package statefile locates the files that a scheduler leaves to the next one at the same
// address, and converts the state files of releases that had no journal.
package statefile

import (
	"net/url"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// Directory returns the private directory for schedulers' files, which is a subdirectory of
// base. If base is empty, it uses the user's cache directory or, if that is not
// writable (as in many containers), the user's socket directory.
func Directory(base string) (string, error) {
	if base == "" {
		cached, err := userdirs.Cache("schedulers")
		base = filepath.Dir(cached)
		if err != nil || !process.CanMake(base) {
			base, err = process.UserDir(process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))...)
		}
		if err != nil {
			return "", field.Errorf("find a directory for the scheduler state: %w; set %s",
				err, field.Name("Scheduler.StateDirectory"))
		}
	}
	return filepath.Join(base, "schedulers"), nil
}

// CertificatesPath returns the path of the file that holds the temporary certificates for
// schedulers at address.
func CertificatesPath(directory, address string) string {
	return filepath.Join(directory, url.PathEscape(address)+".certificates.json")
}
