//go:build unix

package cluster

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	"github.com/gdask/gdask/sdk/worker"
)

// mainEnv selects this test binary's main function; see runMain.
const mainEnv = "GDASK_TEST_MAIN"

// runMain is the main function of a program whose role depends on its environment.
func runMain(name string) {
	program := func(context.Context) error {
		fmt.Println("the user's program")
		return nil
	}

	switch name {
	case "cluster.Main":
		Main(program)
	case "gdask.Main":
		gdask.Main(program)
	case "forget":
		Main(forgetAndReturn)
	case "sdk.Serve":
		sdk.Serve(worker.New("mine", func(*struct{}) (worker.Executor, error) { return nil, nil }))
	case "busy": // run until stdin is closed, ignoring cancellation
		gdask.Main(func(context.Context) error {
			fmt.Println("begins")
			_, err := io.Copy(io.Discard, os.Stdin)
			return err
		})
	}
}

func TestInterrupt_BusyProgram(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), mainEnv+"=busy")

	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}

	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	messages, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}

	line, err := bufio.NewReader(messages).ReadString('\n')
	if line != "gdask: shutting down; interrupt again to kill\n" {
		t.Errorf("it says %q, %v", line, err)
	}

	_ = in.Close()
	if err := cmd.Wait(); err != nil {
		t.Errorf("it did not go on: %v", err)
	}
}

// Each case lists the environment variables, without the GDASK_ prefix, that the parent
// sets or the process inherits. Any other words are arguments.
func TestRole_FromEnvironment(t *testing.T) {
	const (
		user = "the user's program\n"
		host = "/no/socket"                                             // unreachable
		job  = `: worker plugin "missing": request to scheduler failed` // follows the names of the worker and its host
	)

	var wg sync.WaitGroup
	for _, c := range []struct{ main, start, want string }{
		{"cluster.Main", "", user},
		{"cluster.Main", "LIFELINE=3", user},
		{"cluster.Main", "describe", user},
		{"cluster.Main", "PLUGIN=worker RUN_DIR=/none", user}, // started by a task on a worker

		{"cluster.Main", "PLUGIN=worker PLUGIN_NAME=threadpool LIFELINE=3 RUN_DIR=/none", "plugin worker threadpool"},
		{"cluster.Main", "PLUGIN=worker PLUGIN_NAME=threadpool", "plugin worker threadpool"},
		{"cluster.Main", "PLUGIN=worker PLUGIN_NAME=threadpool LIFELINE=3 describe", "plugin worker threadpool"},
		{"cluster.Main", "PLUGIN=worker PLUGIN_NAME=other LIFELINE=3", `no built-in worker class "other"`},
		{"cluster.Main", "PLUGIN=comm PLUGIN_NAME=tcp LIFELINE=3", "plugin comm tcp"},
		{"cluster.Main", "PLUGIN=cluster PLUGIN_NAME=slurm LIFELINE=3", "plugin cluster slurm"},
		{"cluster.Main", "PLUGIN=scheduler PLUGIN_NAME=scheduler LIFELINE=3", "plugin scheduler scheduler"},

		// The program is configured as a plugin.
		{"cluster.Main", "PLUGIN=worker LIFELINE=3", "plugin worker threadpool"},
		{"cluster.Main", "PLUGIN=worker describe", `"name": "threadpool"`},
		{"cluster.Main", "PLUGIN=comm LIFELINE=3", `no built-in comm protocol "threadpool"`},

		{"cluster.Main", "PROGRAM_SOCKET=/no/socket PROGRAM_TOKEN=x LIFELINE=3", host},
		{"cluster.Main", "PROGRAM_SOCKET=/no/socket PROGRAM_TOKEN=x PLUGIN=worker RUN_DIR=/none", host},
		{"cluster.Main", "PROGRAM_SOCKET=/no/socket PROGRAM_TOKEN=x PLUGIN=worker PLUGIN_NAME=threadpool LIFELINE=3", host},

		{"cluster.Main", `JOB_OPTIONS={"Class":"missing"} JOB_WORKER=one LIFELINE=3`, job},
		{"cluster.Main", `JOB_OPTIONS={"Class":"missing"} JOB_WORKER=one`, job},
		{"cluster.Main", `JOB_OPTIONS={"Class":"missing"} JOB_WORKER=one PLUGIN=cluster RUN_DIR=/none`, job}, // the job's manager is a plugin
		{"cluster.Main", "JOB_OPTIONS={ JOB_WORKER=one", "worker one: invalid job options in GDASK_JOB_OPTIONS"},

		{"gdask.Main", "", user},
		{"gdask.Main", "PLUGIN=worker RUN_DIR=/none", user},
		{"gdask.Main", `JOB_OPTIONS={"Class":"missing"} JOB_WORKER=one`, user}, // does not support workers
		{"gdask.Main", "PROGRAM_SOCKET=/no/socket PROGRAM_TOKEN=x LIFELINE=3", host},
		{"gdask.Main", "PROGRAM_SOCKET=/no/socket PROGRAM_TOKEN=x PLUGIN=worker LIFELINE=3", host},
		{"gdask.Main", "PLUGIN=worker LIFELINE=3", "is configured as a plugin but calls gdask.Main"},
		{"gdask.Main", "PLUGIN=comm describe", "is configured as a plugin but calls gdask.Main"},

		{"sdk.Serve", "", "is started by gdask, not by hand"},
		{"sdk.Serve", "PROGRAM_SOCKET=/no/socket PROGRAM_TOKEN=x", "is started by gdask, not by hand"},
		{"sdk.Serve", "describe", `"name": "mine"`},
		{"sdk.Serve", "PLUGIN=worker describe", `"name": "mine"`},
		{"sdk.Serve", "PLUGIN=worker LIFELINE=3", "plugin worker mine"},
		{"sdk.Serve", "PLUGIN=worker PLUGIN_NAME=threadpool describe", "plugin worker mine"},
		{"sdk.Serve", "PLUGIN=comm LIFELINE=3", "mine is a worker plugin, but gdask started it as a comm plugin"},
	} {
		wg.Go(func() {
			if got := describeRole(t, c.main, strings.Fields(c.start)); !strings.Contains(got, c.want) {
				t.Errorf("%s with %q is %q, want %q", c.main, c.start, got, c.want)
			}
		})
	}

	wg.Wait()
}

func TestRole_EnvVarsNotInherited(t *testing.T) {
	for _, r := range roles() {
		for _, name := range r.variables {
			parent := []string{name + "=x"}
			if got := append(process.FullEnvironment(parent, nil), process.Environment(parent, nil, nil)...); len(got) > 0 {
				t.Errorf("%s: children get %q", r.name, got)
			}
		}
	}
}

// describeRole starts a program and returns its output, or the plugin it identifies as.
func describeRole(t *testing.T, main string, start []string) string {
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(5*time.Minute))
	defer cancel()

	ours, theirs, err := lifeline.New()
	if err != nil {
		return err.Error()
	}
	defer ours.Close()

	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = []string{mainEnv + "=" + main, "TMPDIR=" + t.TempDir(), "HOME=/none", "PLUGIN_PROTOCOL_VERSIONS=1"}

	for _, word := range start {
		if strings.Contains(word, "=") {
			cmd.Env = append(cmd.Env, "GDASK_"+word)
		} else {
			cmd.Args = append(cmd.Args, word)
		}
	}

	cmd.ExtraFiles = []*os.File{theirs}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}

	_ = theirs.Close()
	if err != nil {
		return err.Error()
	}

	out := bufio.NewReader(stdout)
	line, _ := out.ReadString('\n')
	if parts := strings.Split(line, "|"); len(parts) > 4 {
		line = queryPlugin(ctx, parts[3])
		_ = cmd.Process.Kill()
	}

	rest, _ := io.ReadAll(out)
	_ = cmd.Wait() // the output is more informative
	return line + string(rest) + stderr.String()
}

// queryPlugin returns the identity of the plugin listening on socket.
func queryPlugin(ctx context.Context, socket string) string {
	conn, err := grpc.NewClient("unix:"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err.Error()
	}
	defer conn.Close()

	d, err := pluginv1.NewPluginClient(conn).Describe(ctx, &pluginv1.DescribeRequest{})
	if err != nil {
		return err.Error()
	}
	return "plugin " + d.Kind + " " + d.Name
}
