//go:build unix

package sdk

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/internal/attach"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

var printedDirectory = regexp.MustCompile(` gdask --config=\S+/debug.yaml --plugin-dir=(\S+) --worker-class=tested\n$`)

// startForDebugger starts the class the way a debugger would. It returns the environment
// variable to set for the proxy that gdask starts.
func startForDebugger(t *testing.T) (cmd *exec.Cmd, variable string) {
	t.Helper()

	cmd, _, _ = child(t, nil, "debug")
	cmd.Stdout = nil

	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	line, err := bufio.NewReader(out).ReadString('\n')
	printed := printedDirectory.FindStringSubmatch(line)
	if printed == nil {
		t.Fatalf("it printed %q, %v", line, err)
	}
	return cmd, attach.SocketEnv + "=" + filepath.Join(printed[1], "attach")
}

func TestDebugger_ProxyExitsWithPlugin(t *testing.T) {
	debugged, variable := startForDebugger(t)
	h := startPlugin(t, variable)
	if _, err := h.plugin().Configure(t.Context(), &pluginv1.ConfigureRequest{}); err != nil {
		t.Fatal(err)
	}

	watch, err := h.workers().Watch(t.Context(), &workerv1.WatchRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := watch.Recv(); err != nil {
		t.Fatal(err)
	}
	if err := debugged.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}

	if got := h.exit(); got != "exit status 1" || !strings.Contains(h.stderr.String(), "running in the debugger exited") {
		t.Errorf("ended with %s: %s", got, h.stderr)
	}
	if err := debugged.Wait(); err != nil {
		t.Errorf("the one in the debugger ended with %v", err)
	}

	cmd, _, stderr := child(t, []string{variable, pluginhandshake.CookieEnv + "=worker"})
	if got := code(t, cmd.Run()); got != 1 || !strings.Contains(stderr.String(), "is no longer running in the debugger") {
		t.Errorf("afterwards, another one ended with %d: %s", got, stderr)
	}
}

// A configuration or lock file may pin the installed plugin's checksum, which differs
// from the checksum of the script that replaces it.
func TestDebugger_CommandHasScriptChecksum(t *testing.T) {
	debugged, variable := startForDebugger(t)
	dir := filepath.Dir(strings.TrimPrefix(variable, attach.SocketEnv+"="))
	script, err := os.ReadFile(filepath.Join(dir, "gdask-plugin-worker-tested"))
	config, configErr := os.ReadFile(filepath.Join(dir, "debug.yaml"))
	want := fmt.Sprintf("plugins: {worker: {tested: {checksum: \"sha256:%x\"}}}\n", sha256.Sum256(script))
	if err != nil || configErr != nil || string(config) != want {
		t.Errorf("the configuration is %q, %v, %v; want %q", config, err, configErr, want)
	}
	if err := debugged.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := debugged.Wait(); err != nil {
		t.Errorf("the plugin ended with %v", err)
	}
}
