package gdask_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/otherbuild"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// otherProgram is a worker plugin that counts as a different program, although it is
// nearly identical to this test binary. Its workers provide only the inc function.
const otherProgram = "gdask-plugin-worker-other"

// TestMain calls cluster.Main because worker processes also run this test binary.
func TestMain(m *testing.M) {
	removeDirs := testdirs.Use()
	if filepath.Base(os.Args[0]) == otherProgram {
		own := task.NewRegistry()
		if err := own.Register("inc", func(x int) int { return x + 1 }); err != nil {
			panic(err)
		}
		sdk.Serve(worker.New[struct{}]("other", nil, worker.Functions(own)))
	}

	serveStrictClass()
	serveCountingProtocol()
	if filepath.Base(os.Args[0]) == inspectingProgram {
		sdk.Serve(worker.New("inspecting", func(*struct{}) (worker.Executor, error) { return inspector{}, nil }))
	}

	cluster.Main(func(context.Context) error {
		removeOther, err := addOtherProgram()
		if err != nil {
			return err
		}

		testprofile.Use()

		waiting := goleak.IgnoreCurrent() // Main waits for signals
		code := m.Run()
		if code == 0 {
			if err := goleak.Find(waiting); err != nil {
				fmt.Fprintln(os.Stderr, err)
				code = 1
			}
		}

		removeOther()
		removeDirs()
		os.Exit(code)
		return nil
	})
}

// addOtherProgram creates the plugin and adds a configuration that uses it to clusterKinds.
func addOtherProgram() (remove func(), err error) {
	dir, err := os.MkdirTemp("", "gdask-test")
	if err != nil {
		return nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) }

	self, err := os.Executable()
	if err != nil {
		return remove, err
	}

	clusterKinds["other program"] = cluster.LocalOptions{
		WorkerClass: "other",
		Workers:     2,
		Threads:     1,
		Plugins:     plugins.Settings{Dirs: []string{dir}},
	}

	pluginDirectory = dir
	if err := otherbuild.Copy(self, filepath.Join(dir, otherProgram), "\nanother program"); err != nil {
		return remove, err
	}

	return remove, os.Link(filepath.Join(dir, otherProgram), filepath.Join(dir, inspectingProgram))
}
