package testhosts

import (
	_ "embed" // for host.sh
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// Shared is a directory that all hosts of a network share.
const Shared = "/tmp/testhosts-shared"

const (
	insideVariable = "TESTHOSTS_INSIDE"
	hostNamespaces = syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS
	localName      = "client"
)

//go:embed host.sh
var hostScript string

// Network is a set of hosts on a bridge. Call its methods and theirs from the test's goroutine.
type Network struct {
	// Local is the host that runs the test itself.
	Local *Host

	t       *testing.T
	visible []string
	hosts   []*Host
}

// Run starts the current test again in a child process, on the first host of a new network, and calls
// body there. The visible directories are available on every host even if they are under /tmp.
func Run(t *testing.T, visible []string, body func(*Network)) {
	t.Helper()

	n := &Network{t: t, visible: visible}
	if os.Getenv(insideVariable) == "" {
		n.rerunInside()
		return
	}

	n.check(os.Mkdir(Shared, 0o700))
	n.check(os.Chdir(Shared)) //nolint:usetesting // the test is parallel, but alone in its process
	n.check(os.WriteFile("hosts", nil, 0o644))
	n.check(syscall.Mount("hosts", "/etc/hosts", "", syscall.MS_BIND, ""))

	n.Local = &Host{Name: localName, network: n, pid: os.Getpid()}
	n.Local.ip("link add eth0 type bridge")
	n.connect(n.Local)

	body(n)
}

func (n *Network) rerunInside() {
	self, err := os.Executable()
	n.check(err)

	// The shell stays as PID 1, to reap orphans.
	script := "mount -n --make-rprivate /\nmount -n -t proc proc /proc\n" + hostScript +
		`"$0" -test.v -test.run "$` + insideVariable + `"; exit`
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(n.t.Name()), "/", "$/^") + "$"

	cmd := exec.Command("sh", append([]string{"-ec", script, self, localName, filepath.Dir(self)}, n.visible...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: hostNamespaces | syscall.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL, Setsid: true}
	cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "XDG_") })
	cmd.Env = append(cmd.Env, insideVariable+"="+pattern, "HOME=/tmp/testhosts-home", "TMPDIR=/tmp")

	runtime.LockOSThread() // the signal is sent when the forking thread exits
	defer runtime.UnlockOSThread()

	output, err := cmd.CombinedOutput()
	n.t.Logf("\n%s", output)
	n.check(err)

	if !strings.Contains(string(output), "--- PASS: "+n.t.Name()) {
		n.t.Fatal("the test did not run on its network")
	}
}

// AddHost creates a host that can reach all others.
func (n *Network) AddHost(name string) *Host {
	// This process keeps the namespaces alive.
	script := hostScript + "echo ready; exec sleep infinity"
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh", name, Shared}, n.visible...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: hostNamespaces}
	cmd.Stderr = os.Stderr

	output, err := cmd.StdoutPipe()
	n.check(err)
	n.check(cmd.Start())
	if _, err := fmt.Fscanln(output, new(string)); err != nil {
		n.t.Fatalf("creating host %s: %v", name, cmd.Wait())
	}

	h := &Host{Name: name, network: n, pid: cmd.Process.Pid}
	n.Local.ip(fmt.Sprintf("link add port%d up master eth0 type veth peer name eth0 netns %[1]d", h.pid))
	n.connect(h)
	return h
}

// connect gives h its addresses and publishes its name.
func (n *Network) connect(h *Host) {
	n.hosts = append(n.hosts, h)
	h.IP = fmt.Sprintf("192.0.2.%d", len(n.hosts))
	h.mac = fmt.Sprintf("02:00:00:00:00:%02x", len(n.hosts))
	h.ip("link set lo up", "link set eth0 address "+h.mac+" up", "address add "+h.IP+"/24 dev eth0")

	names := []byte("127.0.0.1 localhost\n")
	for _, host := range n.hosts {
		names = fmt.Appendln(names, host.IP, host.Name)
	}
	n.check(os.WriteFile("hosts", names, 0o644))
}

func (n *Network) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}
