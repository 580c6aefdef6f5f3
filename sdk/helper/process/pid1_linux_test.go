package process

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/lifeline"
)

func init() {
	firstProcesses = map[string]firstProcess{
		"orphans are collected and exit codes are right": {leaveOrphans, 5},
		"signals reach the program":                      {awaitSignal, 6},
		"the program has the files of process 1":         {useLifeline, 7},
		"a program with a port stays alone":              {listenBefore, 8},
	}
}

func TestPID1_InContainer(t *testing.T) {
	inContainer := strings.Fields("unshare --fork --pid --mount-proc --user --map-root-user")
	if os.Getuid() == 0 {
		inContainer = inContainer[:4]
	}

	if out, err := exec.Command(inContainer[0], append(inContainer[1:], "true")...).CombinedOutput(); err != nil {
		t.Logf("nothing is checked, since this machine allows no containers: %v %s", err, out)
		return
	}

	self, err1 := os.Executable()
	unshare, err2 := exec.LookPath(inContainer[0])
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}

	for mode, program := range firstProcesses {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := command(mode)
			c.Path = unshare
			c.Args = append(slices.Clone(inContainer[1:]), self)
			if e := exit(t, start(t, c)); e.Code != program.code {
				t.Errorf("ended with %v, want exit code %d; it printed %q", e, program.code, e.Stderr)
			}
		})
	}
}

func leaveOrphans() (code int, err error) {
	LeaveFirstProcess()
	if os.Getpid() == 1 {
		return 0, errors.New("the program is process 1")
	}

	for i := range 50 {
		child := exec.Command("sh", "-c", fmt.Sprintf("(true & sleep 0.01 & exit) & exit %d", i))
		_ = child.Run() // ProcessState is checked below
		if got := child.ProcessState.ExitCode(); got != i {
			return 0, fmt.Errorf("a child ended with %v, want exit code %d", child.ProcessState, i)
		}
	}

	for deadline := time.Now().Add(testTimeout); ; <-time.After(10 * time.Millisecond) {
		orphans, err := childrenOfProcess1()
		if err != nil || len(orphans) == 1 { // only this process
			return 5, err
		}
		if time.Now().After(deadline) {
			return 0, fmt.Errorf("process 1 has %q", orphans)
		}
	}
}

// childrenOfProcess1 returns the /proc/PID/stat contents of each child of PID 1.
func childrenOfProcess1() (children []string, err error) {
	files, err := filepath.Glob("/proc/[0-9]*/stat")
	for _, f := range files {
		stat, _ := os.ReadFile(f) // the process may have exited
		if _, state, found := strings.Cut(string(stat), ") "); found && strings.HasPrefix(state[1:], " 1 ") {
			children = append(children, string(stat))
		}
	}
	return children, err
}

func awaitSignal() (code int, err error) {
	LeaveFirstProcess()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	if err := syscall.Kill(1, syscall.SIGTERM); err != nil {
		return 0, err
	}

	<-signals
	return 6, nil
}

func useLifeline() (code int, err error) {
	LeaveFirstProcess()
	line, err := lifeline.Open(os.Getenv(LifelineEnv))
	if err != nil {
		return 0, err
	}
	return 7, line.Close()
}

func listenBefore() (code int, err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}

	LeaveFirstProcess()
	if pid := os.Getpid(); pid != 1 {
		return 0, fmt.Errorf("it runs a second time, as process %d, with the port in use", pid)
	}
	return 8, ln.Close()
}
