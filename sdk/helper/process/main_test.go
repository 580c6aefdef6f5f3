package process

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/helper/lifeline"
)

// modeEnv is the environment variable that selects the child's mode.
const modeEnv = "PROCESS_TEST_MODE"

func TestMain(m *testing.M) {
	mode := os.Getenv(modeEnv)
	if program := firstProcesses[mode]; program.run != nil {
		os.Exit(runFirst(program))
	}
	if mode != "" {
		os.Exit(child(mode))
	}
	goleak.VerifyTestMain(m)
}

// firstProcess is a program that a test runs as process 1 of a container.
type firstProcess struct {
	run  func() (code int, err error)
	code int // expected exit code
}

// firstProcesses maps modes to programs on platforms that support containers.
var firstProcesses map[string]firstProcess

func runFirst(p firstProcess) int {
	code, err := p.run()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return code
}

// child is the main function of the processes that the tests start.
func child(mode string) int {
	CloseExecutable()

	switch mode {
	case "prints":
		for i := range 3 {
			fmt.Println("out", i)
			fmt.Fprintln(os.Stderr, "err", i)
		}
		fmt.Fprintln(os.Stderr, `{"@level":"warn","@message":"an entry","n":1}`)
		return 3

	case "orphan": // starts a process with a daemon, and kills its group when the lifeline closes
		c := Command{
			Env:          []string{modeEnv + "=daemon", "PATH=" + os.Getenv("PATH")},
			Logger:       hclog.NewNullLogger(),
			EndDaemons:   true,
			EndWithGroup: true,
			Stdout:       func(r io.Reader) { _, _ = io.Copy(os.Stdout, r) },
		}
		if _, err := Start(c); err != nil {
			fmt.Println(err)
			return 1
		}
		defer KillOwnGroup()

	case "panics":
		panic("boom")

	case "grandchild", "daemon":
		cmd := exec.Command("sleep", "1000")
		if mode == "daemon" { // the intermediate shell exits immediately, as in a double fork
			cmd = exec.Command("sh", "-c", "setsid sleep 1000 >/dev/null 2>&1 </dev/null & echo $!")
			cmd.Stdout = os.Stdout
			cmd.Stderr = os.Stderr
			if err := cmd.Run(); err != nil {
				fmt.Println(err)
			}
			break
		}

		if err := cmd.Start(); err != nil {
			fmt.Println(err)
			return 1
		}
		fmt.Println(cmd.Process.Pid)
	}

	line, err := lifeline.Open(os.Getenv(LifelineEnv))
	if err != nil {
		fmt.Println(err)
		return 1
	}

	lifeline.Wait(line)
	return 0
}
