//go:build unix

package cluster

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

var readWrapped = gdask.Func[string]("clustertest.read-wrapped", func() string { return os.Getenv("WRAPPED") })

// checkWrapped checks that this program's functions and commands run behind a prefix, which sets WRAPPED to "{threads} {memory}".
func checkWrapped(t *testing.T, list, manager string, prefix ...any) {
	t.Helper()
	withMain(t)
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(2*time.Minute))
	defer cancel()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	client, err := gdask.NewClient(ctx, withProfile(LocalOptions{
		WorkerClass: list,
		Manager:     manager,
		Workers:     1,
		Threads:     3,
		Scheduler:   scheduler.Options{DashboardAddress: "none"},
		Plugins: plugins.Settings{Classes: map[string]plugins.ClassSettings{
			"wrap":  {Config: map[string]any{"prefix": prefix}},
			"stamp": {Command: self, Args: []string{stampClassArg}},
		}},
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	// Like Main, this names the program in its tasks.
	read := gdask.FuncOf[string](gdask.ProgramFile(self), readWrapped.Name())
	if got, err := read.Submit(client).Result(ctx); got != "3 9223372036854775807" {
		t.Errorf("the function returned %q, %v", got, err)
	}

	commands := gdask.Runtime[command.Result](command.Runtime).With(gdask.Options{Threads: 2, Memory: 4096})
	if got, err := commands.Submit(client, command.Spec{Args: []string{"printenv", "WRAPPED"}}).Result(ctx); string(got.Stdout) != "2 4096\n" {
		t.Errorf("the command printed %q, %v", got.Stdout, err)
	}
}

func TestWrap_Alone(t *testing.T) {
	checkWrapped(t, "wrap", "local", "env", "WRAPPED={threads} {memory}")
}

func TestWrap_InListsAndJobs(t *testing.T) {
	if testing.Short() {
		t.Skip("starts several clusters")
	}

	for _, list := range []string{"wrap", "wrap,stamp", "stamp,wrap", "wrap,subprocess"} {
		t.Run(list, func(t *testing.T) { checkWrapped(t, list, "subprocess", "env", "WRAPPED={threads} {memory}") })
	}
}
