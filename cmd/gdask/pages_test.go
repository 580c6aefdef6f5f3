package main

import (
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/cmd/gdask/pages"
	"github.com/gdask/gdask/core/cluster/settings"
)

var writePages = flag.Bool("write-pages", false, "write the pages of the manual that are made from the program")

// TestGeneratedPages checks that the generated manual pages are up to date. Run `make
// pages` to regenerate them.
func TestGeneratedPages(t *testing.T) {
	for name, write := range map[string]func() (string, error){
		"configuration-keys.md": func() (string, error) {
			keys, err := settings.Describe()
			if err != nil {
				return "", err
			}
			return pages.Keys(keys, settings.ClusterFlagKeys())
		},
		"dask-features.md": func() (string, error) {
			text, err := os.ReadFile(filepath.Join(checkout(t), "cmd", "gdask", "pages", "dask-features.yaml"))
			if err != nil {
				return "", err
			}
			features, err := pages.ReadFeatures(text)
			return pages.FeaturesPage(features), err
		},
		"commands.md": func() (string, error) { return pages.Commands((&app{}).root(), operate.ExitCodesHelp().Long), nil },
	} {
		text, err := write()
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}

		if name == "commands.md" && runtime.GOOS != "linux" {
			continue // the page includes gdask chaos
		}

		file := filepath.Join(checkout(t), "core", "docs", "reference", name)
		if *writePages {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Error(err)
			}
			continue
		}

		if now, err := os.ReadFile(file); err != nil || string(now) != text {
			t.Errorf("core/docs/reference/%s is not what the program says now (%v); run make pages", name, err)
		}
	}
}
