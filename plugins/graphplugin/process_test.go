//go:build unix

package graphplugin

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

func TestProcess_ReportsWritablePython(t *testing.T) {
	path := filepath.Join(testdirs.Resolved(t), "python3")
	for mode, want := range map[os.FileMode]string{0o755: "", 0o777: path + " is world-writable"} {
		if err := errors.Join(os.WriteFile(path, nil, 0o700), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}

		var log bytes.Buffer
		warnAccess(path, hclog.New(&hclog.LoggerOptions{Output: &log}))
		if got := log.String(); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("mode %o: logged %q, want %q", mode, got, want)
		}
	}
}
