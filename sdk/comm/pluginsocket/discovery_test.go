//go:build unix

package pluginsocket_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
)

// TestRunning_FindsPlugins checks lookup through SocketsEnv and the fallback to the
// user's directory.
func TestRunning_FindsPlugins(t *testing.T) {
	runtime, err := os.MkdirTemp("/tmp", "gr") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(runtime)

	reported := filepath.Join(runtime, "told")
	paths := map[string]string{
		reported: "tcp",
		pluginsocket.SocketPath(filepath.Join(runtime, "gdask"), "my-own", []byte{1, 2, 3, 4}): "my-own",
	}
	for path, name := range paths {
		s, err := pluginsocket.Serve(path, name, comm.TCP(), hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.Close(t.Context()) }()
	}

	variables := map[string]string{
		"XDG_RUNTIME_DIR":       runtime,
		pluginsocket.SocketsEnv: pluginsocket.FormatSockets(map[string]string{"tcp": reported}),
	}

	running := pluginsocket.FindRunning(func(name string) string { return variables[name] })
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}
	if set, err = running.AddTo(set); err != nil {
		t.Fatal(err)
	}

	for _, scheme := range []string{"tcp", "my-own"} {
		transport, _, err := set.Lookup(scheme + "://127.0.0.1:1")
		if err != nil {
			t.Fatal(err)
		}
		if info, err := transport.(*pluginsocket.Transport).Info(t.Context()); err != nil || info.Name != scheme {
			t.Errorf("%s: %+v, %v", scheme, info, err)
		}
	}

	if _, _, err := set.Lookup("my-wn://x"); err == nil || !strings.Contains(err.Error(), `did you mean "my-own"?`) {
		t.Errorf("got %v", err)
	}
	if _, _, err := set.Lookup("my://x"); err == nil {
		t.Error("a plugin is found by the beginning of its name")
	}
	if !slices.Contains(running.Schemes(), "my-own") {
		t.Errorf("known are %v", running.Schemes())
	}

	replaced := filepath.Join(runtime, "replaced")
	variables[pluginsocket.SocketsEnv] = "my-own=" + replaced
	if err := os.WriteFile(replaced+".lock", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if path := pluginsocket.FindRunning(func(name string) string { return variables[name] }).Socket(t.Context(), "my-own"); path != "" {
		t.Errorf("used %s while the parent replaces its process", path)
	}

	if err := os.Chmod(filepath.Join(runtime, "gdask"), 0o755); err != nil {
		t.Fatal(err)
	}
	if path := running.Socket(t.Context(), "my-own"); path != "" {
		t.Errorf("found %s in a directory that is not private", path)
	}
}
