package catalog

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/process"
)

// absoluteDirs splits a PATH-style list and resolves its directories. Unlike in PATH, an empty
// entry is not the working directory, which is searched only if the user names it.
func absoluteDirs(list, home, workDir string) []string {
	var dirs []string
	for _, entry := range filepath.SplitList(list) {
		dir := fsutil.ExpandHome(entry, home)
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(workDir, dir)
		}
		if dir, err := filepath.Abs(dir); err == nil && entry != "" {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// executableDir returns the directory of the running executable, or "" if it is unknown.
func executableDir() string {
	exe, err := os.Executable()
	if err != nil {
		return ""
	}

	if resolved, err := filepath.EvalSymlinks(exe); err == nil {
		exe = resolved
	}
	return filepath.Dir(exe)
}

// checkFile returns an error if the file is not executable, or if another user owns it or
// can modify it. The check is repeated on the open file at each start; see
// process.OpenExecutable.
func (c *Catalog) checkFile(name, path string) error {
	f, err := process.OpenExecutable(path, c.HasChecksum[name])
	if err == nil {
		return f.Close()
	}

	// A checksum helps if only the directory is writable by others.
	if f, checksumErr := process.OpenExecutable(path, true); checksumErr == nil {
		_ = f.Close()
		return fmt.Errorf("%w, or set plugins.%s.%s.checksum to sha256: followed by the file's sha256sum",
			err, c.Kind, name)
	}
	return err
}

// DefaultDirGroups returns this machine's plugin directories in order of precedence: dirs,
// then GDASK_PLUGIN_PATH, then the install locations. Those are gdask/plugins in the
// user's data directory and the plugins directory next to the running executable. Last
// comes that executable's own directory, where package managers such as pip put commands.
// workDir, if set, replaces the working directory for relative entries of pluginPath.
func DefaultDirGroups(dirs []string, pluginPath, dataHome, home, workDir string) []DirGroup {
	var installed DirGroup
	switch {
	case filepath.IsAbs(dataHome):
		installed = append(installed, filepath.Join(dataHome, "gdask/plugins"))
	case filepath.IsAbs(home):
		installed = append(installed, filepath.Join(home, ".local/share/gdask/plugins"))
	}

	exeDir := executableDir()
	if exeDir == "" {
		return []DirGroup{dirs, absoluteDirs(pluginPath, home, workDir), installed}
	}

	installed = append(installed, filepath.Join(exeDir, "plugins"))
	return []DirGroup{dirs, absoluteDirs(pluginPath, home, workDir), installed, {exeDir}}
}
