//go:build unix

package cluster

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/worker"
)

// stampClassArg makes the test binary serve stampClass.
const stampClassArg = "stamp-class"

// stampClass appends its stamp to the variable STAMPS. If Fuse names a file, the next task
// removes that file and kills the class's process.
type stampClass struct {
	Stamp string `json:"stamp"`
	Fuse  string `json:"fuse"`
}

func (c *stampClass) Setup(context.Context) error {
	return os.Setenv("STAMPS", os.Getenv("STAMPS")+c.Stamp)
}

func (c *stampClass) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	if os.Remove(c.Fuse) == nil {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	return t.Run(ctx)
}

func init() {
	if slices.Contains(os.Args, stampClassArg) {
		sdk.Serve(worker.New("stamp", func(c *stampClass) (worker.Executor, error) { return c, nil }, worker.Version("1.2.0")))
		os.Exit(0)
	}
}

var readStamps = gdask.Func[string]("clustertest.read-stamps", func(i int) string {
	return strconv.Itoa(i) + os.Getenv("STAMPS") + os.Getenv("OF_A") + os.Getenv("OMP_NUM_THREADS")
})

func TestLayers_RunProgramFunctionsOnInstalledEngine(t *testing.T) {
	for _, tt := range []struct{ list, manager, want, versions string }{
		{"a", "local", "A+7", "1.2.0"},
		{"a,b", "subprocess", "AB+7", "1.2.0,1.2.0"},
	} {
		t.Run(tt.list, func(t *testing.T) {
			withMain(t)
			ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(2*time.Minute))
			defer cancel()

			self, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}

			fuse := filepath.Join(t.TempDir(), "fuse")
			printed := new(testoutput.Buffer)
			o := LocalOptions{
				WorkerClass: tt.list,
				Manager:     tt.manager,
				Workers:     1,
				Threads:     1,
				Scheduler:   scheduler.Options{DashboardAddress: ":0"},
				Logger:      hclog.New(&hclog.LoggerOptions{Output: printed}),
				Plugins: plugins.Settings{Output: printed, Classes: map[string]plugins.ClassSettings{
					"a": {
						Command: self,
						Args:    []string{stampClassArg},
						Engine:  plugins.EngineInstalled,
						Env:     map[string]string{"OF_A": "+", "OMP_NUM_THREADS": "7"},
						Config:  map[string]any{"stamp": "A", "fuse": fuse},
					},
					"b": {Command: self, Args: []string{stampClassArg}, Config: map[string]any{"stamp": "B"}},
				}},
			}

			c, err := Local(ctx, withProfile(o))
			if err != nil {
				t.Fatalf("%v; printed:\n%s", err, printed)
			}
			defer func() { _ = c.Close() }()

			client, err := gdask.NewClient(ctx, c)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = client.Close() }()

			if err := os.WriteFile(fuse, nil, 0o600); err != nil {
				t.Fatal(err)
			}

			// Like Main, this names the program in its tasks.
			read := gdask.FuncOf[string](gdask.ProgramFile(self), readStamps.Name())
			for i := range 3 {
				if got, err := read.Submit(client, i).Result(ctx); got != strconv.Itoa(i)+tt.want || err != nil {
					t.Fatalf("task %d returned %q, %v; printed:\n%s", i, got, err, printed)
				}
			}

			// Only the nanny knows the cause, and it reports in the background.
			var s *status.Cluster
			testprofile.Eventually(t, "the cause of the exit", func() bool {
				if s, err = client.Admin().Status(ctx); err != nil {
					t.Fatal(err)
				}
				return len(s.Exits.Latest) > 0 && strings.Contains(s.Exits.Latest[0].Cause, "exited (signal: killed)")
			})

			if w := s.Workers[0]; w.Class != tt.list || w.ClassVersion != tt.versions {
				t.Errorf("the worker has the classes %q with the versions %q", w.Class, w.ClassVersion)
			}
			if exits := s.Exits.Latest; len(exits) != 1 || !strings.Contains(exits[0].Cause, "worker class a exited (signal: killed)") {
				t.Errorf("the exits are %+v; printed:\n%s", exits, printed)
			}
		})
	}
}
