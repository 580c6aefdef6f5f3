package gdask

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/dump"
)

// DumpOptions configures [Admin.DumpClusterState].
type DumpOptions struct {
	// Format is "msgpack", "yaml" or "json". If empty, it is inferred from the file
	// extension and defaults to msgpack.
	Format string

	// Exclude lists the fields to omit. If nil, "run_spec" is omitted.
	Exclude []string

	// OnScheduler makes the scheduler write the file, in the directory given by its
	// dump-directory option.
	OnScheduler bool
}

// DumpClusterState writes the state of the scheduler and all workers to a file that
// Dask's tools can read. It returns the name of the file, which may have an extension
// appended. Passwords and tokens in the workers' configuration are omitted.
func (a Admin) DumpClusterState(ctx context.Context, path string, o DumpOptions) (string, error) {
	name, format, err := dump.FileName(path, o.Format)
	if err != nil {
		return "", fmt.Errorf("gdask: %w", err)
	}

	exclude := o.Exclude
	if exclude == nil {
		exclude = []string{"run_spec"}
	}

	if o.OnScheduler {
		_, err := a.c.client.Call(ctx, "dump_cluster_state_to_url", "url", path, "exclude", exclude, "format", format)
		return name, err
	}

	state, err := a.c.client.Call(ctx, "get_cluster_state", "exclude", exclude)
	if err != nil {
		return "", err
	}

	dir, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return "", fmt.Errorf("gdask: dump cluster state: %w", err)
	}

	writeErr := dump.Create(dir, filepath.Base(name), format, state.Raw)
	closeErr := dir.Close()
	if err := errors.Join(writeErr, closeErr); err != nil {
		return "", fmt.Errorf("gdask: dump cluster state: %w", err)
	}

	return name, nil
}
