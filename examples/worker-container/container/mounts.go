package container

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// mounts maps each directory in a container to its path on the host, which has no symbolic links.
type mounts map[string]string

func newMounts(directories []string) (mounts, error) {
	m := mounts{}
	for _, directory := range directories {
		path, err := filepath.Abs(directory)
		if err != nil {
			return nil, err
		}

		resolved, err := filepath.EvalSymlinks(path)
		if err != nil {
			return nil, fmt.Errorf("%w; create it, or remove it from plugins.worker.container.config.directories", err)
		}

		m[path] = resolved
		m[resolved] = resolved
	}
	return m, nil
}

// containsHome reports whether dir is the user's home directory or one of its parents.
func containsHome(dir string) bool {
	info, err := os.Stat(dir)
	home, _ := os.UserHomeDir()
	if err != nil || home == "" {
		return false
	}

	for path := filepath.Clean(home); ; path = filepath.Dir(path) {
		if other, err := os.Stat(path); err == nil && os.SameFile(info, other) {
			return true
		}
		if path == filepath.Dir(path) {
			return false
		}
	}
}

// options returns the options for docker run.
func (m mounts) options() (options []string) {
	for _, path := range slices.Sorted(maps.Keys(m)) {
		options = append(options, "--volume="+m[path]+":"+path)
	}
	return options
}

// checkStreams returns an error unless the files in a command's spec are in the directories.
func (m mounts) checkStreams(t worker.Task) error {
	value, err := task.DecodeValue(t.Spec(), nil)
	fields, ok := value.(map[string]any)
	if !ok {
		return cmp.Or(err, errors.New("the command's spec is not a mapping"))
	}

	paths := map[string]string{}
	for name, value := range fields {
		if data, ok := value.([]byte); ok {
			value = string(data)
		}

		path, isText := value.(string)
		switch {
		case name == "args" || name == "env":
		case isText && slices.Contains([]string{"dir", "stdin", "stdout", "stderr"}, name):
			paths[name] = path
		default:
			return fmt.Errorf("class container cannot check the command's field %q; "+
				"pass dir, stdin, stdout and stderr as strings, not as futures", name)
		}
	}

	for _, stream := range []string{"stdin", "stdout", "stderr"} {
		path := paths[stream]
		isPipe := stream != "stdin" && (path == "/dev/stdout" || path == "/dev/stderr")
		if path == "" || path == os.DevNull || isPipe {
			continue
		}

		if !filepath.IsAbs(path) {
			path = cmp.Or(paths["dir"], ".") + "/" + path // cleaning would change the meaning of ".." after a link
		}
		if _, err := m.resolve(stream, path); err != nil {
			return err
		}
	}
	return nil
}

// resolve returns a path without symbolic links, or an error if it is outside the directories.
func (m mounts) resolve(what, path string) (string, error) {
	resolved, err := followLinks(path)
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", what, path, err)
	}

	for _, directory := range m {
		if below, err := filepath.Rel(directory, resolved); err == nil && filepath.IsLocal(below) {
			return resolved, nil
		}
	}
	return "", fmt.Errorf("%s %s is outside the directories %q; add it to plugins.worker.container.config.directories",
		what, resolved, slices.Sorted(maps.Keys(m)))
}

// followLinks is like filepath.EvalSymlinks, for a file that may be created later with its parents.
func followLinks(path string) (string, error) {
	if !filepath.IsAbs(path) {
		current, err := os.Getwd()
		if err != nil {
			return "", err
		}
		path = current + "/" + path
	}

	// With a final slash, Lstat would follow a dangling link and report it as missing.
	path = cmp.Or(strings.TrimRight(path, "/"), "/")
	parent, name := filepath.Split(path)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) || name == ".." {
		return filepath.EvalSymlinks(path)
	}

	parent, err := followLinks(parent)
	return filepath.Join(parent, name), err
}
