package slurm

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/sdk/helper/userdirs"
	"github.com/gdask/gdask/sdk/program"
)

// sharedProgram returns the path at which the nodes can run an executable. Temporary
// directories, such as the one "go run" uses, are local to a machine, so executables
// there are copied to the program store in the user's home directory. Other paths are
// returned unchanged.
func sharedProgram(ctx context.Context, path string) (string, error) {
	if !isTemporary(path) {
		return path, nil
	}

	shared, err := storeProgram(ctx, path)
	if err != nil {
		return "", fmt.Errorf("%s is not available on the nodes and could not be copied to the home directory: %w; build the "+
			"program in a shared directory", path, err)
	}
	return shared, nil
}

func isTemporary(path string) bool {
	for _, dir := range []string{os.TempDir(), "/tmp", "/var/tmp", "/dev/shm", "/run"} {
		if strings.HasPrefix(path, filepath.Clean(dir)+string(filepath.Separator)) {
			return true
		}
	}
	return false
}

func storeProgram(ctx context.Context, path string) (string, error) {
	dir, err := userdirs.Cache("programs")
	if err != nil {
		return "", err
	}

	store, err := program.OpenStore(program.StoreOptions{Directory: dir})
	if err != nil {
		return "", err
	}

	id, err := program.Self() // works even if the file was deleted
	if self, selfErr := os.Executable(); selfErr != nil || self != path {
		id, err = program.ProvideFile(path)
	}
	if err != nil {
		return "", err
	}

	sources, err := program.Sources(id)
	if err != nil {
		return "", err
	}
	if err := store.Add(ctx, sources[0]); err != nil {
		return "", err
	}

	e, err := store.Open(ctx, id)
	if err != nil {
		return "", err
	}
	return e.Path, e.Close()
}
