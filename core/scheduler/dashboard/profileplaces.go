package dashboard

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/gdask/gdask/sdk/helper/profile"
)

// sentCode returns the names of the sent environments, by the directory that has their code.
func (d *Dashboard) sentCode(ctx context.Context) map[string]string {
	programs, _ := d.requests.Programs(ctx) // paths suffice
	names := map[string]string{}
	for _, p := range programs {
		if p.CodeKey == "" {
			continue
		}

		name := fmt.Sprintf("%s (%.12s)", p.Name, p.ID)
		if other := names[p.CodeKey]; other != "" { // they differ only in their packages or settings
			name = other + ", " + name
		}
		names[p.CodeKey] = name
	}
	return names
}

// placesOf returns what to show for the file of each function. Files that would look alike keep their whole path.
func placesOf(functions []profile.Function, sentCode map[string]string) map[string]string {
	places := map[string]string{}
	firstFiles := map[string]string{} // by short path
	for _, f := range functions {
		short := shortPath(f.File, sentCode)
		if first, taken := firstFiles[short]; taken && first != f.File {
			places[first] = first
			places[f.File] = f.File
		} else if !taken {
			firstFiles[short] = f.File
			places[f.File] = short
		}
	}
	return places
}

// shortPath shortens a path to the file name and its parent directory. For sent code, it returns
// the path within the environment, and the environment's name.
func shortPath(file string, sentCode map[string]string) string {
	if file == "" {
		return ""
	}

	parts := strings.Split(file, "/")
	for i, part := range parts {
		if name := sentCode[part]; name != "" && i+2 < len(parts) { // the next part is the store's own
			return path.Join(parts[i+2:]...) + " in " + name
		}
	}
	return path.Join(path.Base(path.Dir(file)), path.Base(file))
}
