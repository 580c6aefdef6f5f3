package journal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// Read returns the state in a journal that a scheduler may be writing, even on another host.
// It takes no lock and changes nothing. A journal that does not exist is empty.
func Read(ctx context.Context, path string) (state *record.State, err error) {
	for range 3 { // compaction can remove a file after it was listed
		state, err = readOnce(ctx, filepath.Clean(path))
		if err == nil {
			return state, nil
		}
	}
	return nil, fmt.Errorf("cannot read the journal in %s: %w%s", path, err, SalvageAdvice(path, err))
}

func readOnce(ctx context.Context, path string) (*record.State, error) {
	if err := checkDirectories(path); err != nil {
		return nil, err
	}

	self, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return new(record.State), nil
	}
	if err != nil {
		return nil, err
	}

	log := hclog.NewNullLogger()
	d := &disk{fs: &directory{path: path, log: log, self: self}, log: log}
	defer d.release()

	r, err := d.load(ctx)
	return r.State, err
}
