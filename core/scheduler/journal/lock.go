package journal

import (
	"context"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
)

// Lock keeps schedulers away from the journal in path without reading it, so it also works
// for a damaged one. While another process has the lock, it waits until ctx is done.
func Lock(ctx context.Context, path string, log hclog.Logger) (unlock func(), err error) {
	dir := &directory{path: filepath.Clean(path), log: log}
	err = dir.waitForLock(ctx)
	if err != nil {
		return nil, err
	}
	return dir.Unlock, nil
}
