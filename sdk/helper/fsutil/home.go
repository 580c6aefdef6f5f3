package fsutil

import (
	"path/filepath"
	"strings"
)

// ExpandHome replaces a leading ~ element of path with home. If home is unknown, it returns path.
func ExpandHome(path, home string) string {
	if home == "" || (path != "~" && !strings.HasPrefix(path, "~/")) {
		return path
	}
	return filepath.Join(home, path[1:])
}
