package settings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/config"
)

// loadFiles loads files that need not exist. They are given as pairs of a path and its content.
func loadFiles(environ []string, pairs ...string) (*Settings, error) {
	sources := config.Sources{Env: environ, Home: "/home/u", Directory: "/current", Contents: map[string][]byte{}}
	for i := 0; i < len(pairs); i += 2 {
		sources.Files = append(sources.Files, pairs[i])
		sources.Contents[pairs[i]] = []byte(pairs[i+1])
	}
	return Load(sources)
}

func TestPaths_ResolveAgainstTheirSource(t *testing.T) {
	s, err := loadFiles([]string{"GDASK_SCHEDULER__DUMP_DIRECTORY=dumps"},
		"/a,b/first.yaml", "{plugins: {dirs: [plugins, ~/mine, /all]}, token-file: ~/token, cluster: {local-directory: scratch}}",
		"/c/d/second.yaml", "{scheduler: {state-directory: ../state}, plugins: {worker: {python: {cmd: .venv/bin/python}}}}")
	if err != nil {
		t.Fatal(err)
	}

	o := s.Options
	for want, got := range map[string]any{
		"[/a,b/plugins /home/u/mine /all]": o.Plugins.Dirs,
		"/home/u/token":                    o.Security.TokenFile,
		"/c/state":                         o.Scheduler.StateDirectory,
		"/c/d/.venv/bin/python":            o.Plugins.Classes["python"].Command,
		"/current/dumps":                   o.Scheduler.DumpDirectory,
		"scratch":                          o.Worker.LocalDirectory, // as released
	} {
		if fmt.Sprint(got) != want {
			t.Errorf("got path %v, want %s", got, want)
		}
	}
}

func TestPaths_RejectShellSyntax(t *testing.T) {
	for _, path := range []string{"$HOME/plugins", "~other/plugins"} {
		_, err := loadFiles(nil, "/p/c.yaml", "plugins: {dirs: ["+path+"]}")
		if !strings.Contains(fmt.Sprint(err), "not expanded") {
			t.Errorf("plugins.dirs with %s: got %v, want an error that it is not expanded", path, err)
		}
	}
}

func TestSuggestions_NameTheKeyOfEachFlag(t *testing.T) {
	keys := newSettings().keys()
	for name, key := range keys.Synonyms {
		for path, text := range map[string]string{name: name + ": 1", "cluster." + name: "cluster: {" + name + ": 1}"} {
			_, err := loadFiles(nil, "/p/c.yaml", text)
			if !keys.Has(path) && !strings.Contains(fmt.Sprint(err), "did you mean "+key) {
				t.Errorf("%s: got %v, want a suggestion of %s", path, err, key)
			}
		}
	}
}
