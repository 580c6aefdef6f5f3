//go:build !linux

package plugins

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/lockeddir"
)

// lockOnHost takes the named lock until unlock is called or the process exits, or returns
// errLocked. The lock is a file in the user's temporary directory.
func lockOnHost(name string) (unlock func(), err error) {
	// With a cancelled context, Lock tries only once.
	ctx, cancel := context.WithCancel(context.Background())
	cancel()

	dir := lockeddir.UserPaths(os.TempDir(), "gdask")[0]
	unlock, err = lockeddir.Lock(ctx, filepath.Join(dir, name+".index"))
	if errors.Is(err, context.Canceled) {
		return nil, errLocked
	}
	return unlock, err
}
