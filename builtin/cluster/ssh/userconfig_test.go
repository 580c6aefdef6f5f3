//go:build linux

package ssh

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// useConfig makes ssh read the given lines instead of ~/.ssh/config. The hosts are
// aliased as host0, host1, and so on.
func useConfig(t *testing.T, hosts *sshtest.Hosts, lines string) {
	t.Helper()

	ssh, err := exec.LookPath("ssh")
	if err != nil {
		t.Fatal(err)
	}

	var b strings.Builder
	for i, name := range hosts.Names { // ssh://USER@HOST:PORT
		fmt.Fprintf(&b, "Host host%d\nHostName 127.0.0.1\nPort %s\n", i, name[strings.LastIndex(name, ":")+1:])
	}
	b.WriteString(lines + "\nHost *\n")

	for name, value := range hosts.Options {
		fmt.Fprintf(&b, "%s %v\n", name, value)
	}

	dir := t.TempDir()
	config := filepath.Join(dir, "config")
	if err := os.WriteFile(config, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\nexec "+ssh+" -F "+config+` "$@"`), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// Users add these settings for interactive logins and tunnels.
func TestUserConfig_UnrelatedOptions(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	hosts := sshtest.Start(t, 1)
	port := hosts.Names[0][strings.LastIndex(hosts.Names[0], ":")+1:]
	for name, lines := range map[string]string{
		"a command":            "RemoteCommand tmux new -A -s main\nRequestTTY yes",
		"a terminal":           "RequestTTY force",
		"tunnels":              "LocalForward " + port + " 127.0.0.1:1\nExitOnForwardFailure yes\nTunnel yes",
		"no command":           "SessionType none",
		"the background":       "ForkAfterAuthentication yes",
		"no input":             "StdinNull yes",
		"a command here":       "PermitLocalCommand yes\nLocalCommand cat; echo done",
		"no messages":          "LogLevel QUIET",
		"a shared connection":  "ControlMaster auto\nControlPersist 1\nControlPath " + t.TempDir() + "/%C",
		"options of other ssh": "IgnoreUnknown UseKeychain\nUseKeychain yes",
	} {
		t.Run(name, func(t *testing.T) {
			useConfig(t, hosts, "Host host0\n"+lines)
			m, printed := start(t, config{Hosts: []string{"host0"}})
			submit(t, m, clustermanager.Pool{}, "echo works", "1")
			if got := await(t, m, "1", clustermanager.Ended); got.Cause != clustermanager.Succeeded ||
				!strings.Contains(printed.String(), "works") {
				t.Errorf("got %+v, printed %q", got, printed)
			}
		})
	}
}

func TestUserConfig_OlderClient(t *testing.T) {
	c := config{ConnectOptions: map[string]optionValue{"IgnoreUnknown": "UseKeychain", "Port": "22"}}
	options, err := c.options()
	if err != nil {
		t.Fatal(err)
	}

	args := append(append([]string{"-F", "/dev/null", "-G"}, options...), ownOptions()...)
	if out, err := exec.CommandContext(t.Context(), "ssh", append(args, "-o", "OptionOfTheFuture=yes", "host")...).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// ssh prompts on the terminal to accept a jump host's key, which would suspend a
// background process forever.
func TestJumpHost_NoPrompt(t *testing.T) {
	const inTerminal = "GDASK_TEST_IN_TERMINAL"
	if os.Getenv(inTerminal) == "" {
		sshtest.Start(t, 0) // skips the test if there is no server
		runInTerminal(t, inTerminal+"=yes")
		return
	}

	requested := filepath.Join(t.TempDir(), "asked")
	askpass := filepath.Join(t.TempDir(), "askpass")
	if err := os.WriteFile(askpass, []byte("#!/bin/sh\n>"+requested+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	t.Setenv("SSH_ASKPASS", askpass)
	t.Setenv("DISPLAY", ":0")
	hosts := sshtest.Start(t, 2)
	useConfig(t, hosts, "Host host0\nUserKnownHostsFile /dev/null\nHost host1\nProxyJump host0")
	m, _ := start(t, config{Hosts: []string{"host1"}})
	submit(t, m, clustermanager.Pool{}, "exit 0", "1")

	got := await(t, m, "1", clustermanager.Ended)
	for _, want := range []string{"Host key verification failed", "jump host", "ssh host1"} {
		if !strings.Contains(got.Reason, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
	if _, err := os.Stat(requested); err == nil {
		t.Error("a window has asked")
	}
}

func TestJumpHost_ClosesWithJob(t *testing.T) {
	hosts := sshtest.Start(t, 2)
	useConfig(t, hosts, "Host host1\nProxyJump host0")
	m, _ := start(t, config{Hosts: []string{"host1"}})
	submit(t, m, clustermanager.Pool{}, "exec sleep 1000", "1")
	await(t, m, "1", clustermanager.Running)

	j, _ := m.Find("p", "1")
	group := j.session.process.Pid()
	if n := membersOf(group); n < 2 {
		t.Errorf("ssh has %d processes, and none for the jump host", n)
	}

	j.Kill()
	await(t, m, "1", clustermanager.Ended)
	testprofile.Eventually(t, "the ssh for the jump host exits", func() bool { return membersOf(group) == 0 })
}

// membersOf returns the number of live processes in a process group.
func membersOf(group int) (count int) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range files {
		text, _ := os.ReadFile(path) // such as: 17 (name) S 1 15 15
		_, rest, _ := strings.Cut(string(text), ") ")
		if f := strings.Fields(rest); len(f) > 2 && f[0] != "Z" && f[2] == strconv.Itoa(group) {
			count++
		}
	}
	return count
}

// runInTerminal reruns the test in a process with a controlling terminal.
func runInTerminal(t *testing.T, variable string) {
	t.Helper()

	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = terminal.Close() }()

	number, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(terminal.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}

	theirs, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = theirs.Close() }()

	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable)
	cmd.Stdin = theirs

	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
