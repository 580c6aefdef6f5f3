package settings

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/config"
)

// TestEnvVars_AcceptsNonKeys scans for every environment variable that
// gdask sets or reads, since only some of them are configuration.
func TestEnvVars_AcceptsNonKeys(t *testing.T) {
	name := regexp.MustCompile(`"(GDASK_[A-Z_]+[A-Z])"`)
	found := 0
	err := fs.WalkDir(os.DirFS("../../.."), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}

		text, err := os.ReadFile("../../../" + path)
		for _, m := range name.FindAllStringSubmatch(string(text), -1) {
			found++
			if _, err := config.Load(newSettings().keys(), config.Sources{Env: []string{m[1] + "=true"},
				FlagKeys: ClusterFlagKeys()}); err != nil && strings.Contains(err.Error(), "not a gdask environment variable") {
				t.Errorf("%s: %v; add it to otherVariables in core/config", path, err)
			}
		}
		return err
	})
	if err != nil || found < 10 {
		t.Errorf("%d variables, %v", found, err)
	}
}
