//go:build unix

package kubernetestest

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	startTimeout = time.Minute

	// startAttempts is the number of attempts to start a cluster, since another program may
	// take one of the chosen ports.
	startAttempts = 3

	// commandTimeout is the timeout for kubectl commands.
	commandTimeout = time.Minute

	// token authenticates the only user, who is a cluster admin.
	token = "test"
)

// controllers is the program that StartControllers starts.
const controllers = "kube-controller-manager"

// programs lists the Kubernetes binaries that a cluster needs.
var programs = []string{"etcd", "kube-apiserver", "kube-scheduler", "kubectl"}

// Cluster is a test cluster with nodes named node1, node2 and so on. Each node advertises
// two CPUs and 4 GiB of memory, regardless of the actual machine.
type Cluster struct {
	t        testing.TB
	dir      string
	etcdPort int
	peerPort int
	port     int // API server port
	api      *api
	server   *os.Process
}

// Start starts a cluster that runs for the duration of the test, and sets KUBECONFIG so
// that kubectl uses it.
//
// It looks for the Kubernetes binaries in $KUBERNETES_BIN and then in PATH. If they are
// missing, the test is skipped, or fails if both CI and KUBERNETES_BIN are set. The test
// is always skipped in short mode.
func Start(t testing.TB, nodes int) *Cluster {
	t.Helper()

	if testing.Short() {
		t.Skip("skipping in short mode")
	}
	if bin := os.Getenv("KUBERNETES_BIN"); bin != "" {
		t.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	}

	for _, name := range programs {
		if _, err := exec.LookPath(name); err == nil {
			continue
		}

		message := fmt.Sprintf("test requires %s; install %s, and set KUBERNETES_BIN to their directory",
			name, strings.Join(programs, ", "))
		if os.Getenv("CI") != "" && os.Getenv("KUBERNETES_BIN") != "" {
			t.Fatal(message)
		}
		t.Skip(message)
	}

	var errs []error
	for range startAttempts {
		c := &Cluster{t: t, dir: t.TempDir()}
		err := c.start()
		if err == nil {
			t.Setenv("KUBECONFIG", c.path("kubeconfig"))
			t.Setenv("KUBECACHEDIR", c.path("cache"))
			c.startNodes(nodes)
			return c
		}
		errs = append(errs, err)
	}

	t.Fatalf("failed to start Kubernetes: %v", errors.Join(errs...))
	return nil
}

func (c *Cluster) path(name string) string { return filepath.Join(c.dir, name) }

// start starts the control plane and waits until the API server can create pods.
func (c *Cluster) start() error {
	if err := errors.Join(c.choosePorts(), c.writeFiles()); err != nil {
		return err
	}

	etcd := fmt.Sprintf("http://127.0.0.1:%d", c.etcdPort)
	peer := fmt.Sprintf("http://127.0.0.1:%d", c.peerPort)
	_, err := c.startProgram("etcd",
		"--data-dir="+c.path("etcd"),
		"--unsafe-no-fsync",
		"--listen-client-urls="+etcd,
		"--advertise-client-urls="+etcd,
		"--listen-peer-urls="+peer,
		"--initial-advertise-peer-urls="+peer,
		"--initial-cluster=default="+peer,
	)
	if err != nil {
		return err
	}

	server, err := c.startProgram("kube-apiserver",
		"--etcd-servers="+etcd,
		"--bind-address=127.0.0.1",
		fmt.Sprintf("--secure-port=%d", c.port),
		"--cert-dir="+c.dir,
		"--token-auth-file="+c.path("tokens"),
		"--authorization-mode=RBAC",
		"--service-cluster-ip-range=10.0.0.0/24",
		"--service-account-issuer=test",
		"--service-account-key-file="+c.path("key"),
		"--service-account-signing-key-file="+c.path("key"),
		"--kubelet-preferred-address-types=InternalIP",

		// These plugins depend on controllers that are not running.
		"--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
	)
	if err != nil {
		return err
	}
	c.server = server

	if err := c.awaitServer(); err != nil {
		return err
	}

	_, err = c.startProgram("kube-scheduler",
		"--kubeconfig="+c.path("kubeconfig"),
		"--leader-elect=false",
		"--secure-port=0",
	)
	return err
}

func (c *Cluster) choosePorts() error {
	for _, port := range []*int{&c.etcdPort, &c.peerPort, &c.port} {
		l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		defer func() { _ = l.Close() }() // hold all ports until we return, so they are distinct
		*port = l.Addr().(*net.TCPAddr).Port
	}
	return nil
}

func (c *Cluster) writeFiles() error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}

	named := func(name, kind string, fields map[string]any) []any {
		return []any{map[string]any{"name": name, kind: fields}}
	}

	config, err := json.Marshal(map[string]any{
		"apiVersion":      "v1",
		"kind":            "Config",
		"current-context": "test",
		"clusters": named("test", "cluster", map[string]any{
			"server":                c.url(),
			"certificate-authority": c.path("apiserver.crt"),
		}),
		"users":    named("test", "user", map[string]any{"token": token}),
		"contexts": named("test", "context", map[string]any{"cluster": "test", "user": "test"}),
	})

	return errors.Join(err,
		os.WriteFile(c.path("kubeconfig"), config, 0o600),
		os.WriteFile(c.path("tokens"), []byte(token+`,admin,admin,"system:masters"`+"\n"), 0o600),
		os.WriteFile(c.path("key"), pem.EncodeToMemory(&pem.Block{
			Type:  "RSA PRIVATE KEY",
			Bytes: x509.MarshalPKCS1PrivateKey(key),
		}), 0o600))
}

func (c *Cluster) url() string { return fmt.Sprintf("https://127.0.0.1:%d", c.port) }

// awaitServer waits until the API server can create pods.
func (c *Cluster) awaitServer() error {
	deadline := time.Now().Add(startTimeout)
	for {
		err := c.connect()
		if err == nil {
			return nil
		}

		if time.Now().After(deadline) || c.server.Signal(syscall.Signal(0)) != nil {
			return fmt.Errorf("API server is not ready: %w: %s", err, c.log("kube-apiserver"))
		}
		<-time.After(50 * time.Millisecond)
	}
}

func (c *Cluster) connect() (err error) {
	if c.api == nil {
		certificate, err := os.ReadFile(c.path("apiserver.crt")) // generated by the server
		if err != nil {
			return err
		}
		if c.api, err = newAPI(c.url(), certificate); err != nil {
			return err
		}
	}

	// Wait for readiness, since the default roles are created during startup.
	if err := c.api.call(c.t.Context(), http.MethodGet, "/readyz", nil, nil); err != nil {
		return err
	}
	return c.api.call(c.t.Context(), http.MethodGet, "/api/v1/namespaces/default", nil, nil)
}

// script execs a program after forking a watchdog, which kills the program if the test
// process exits without cleaning up.
const script = `{ read -r line; kill -9 $$; } <&3 & exec "$0" "$@" 3<&-`

// startProgram starts a program that runs for the duration of the test.
func (c *Cluster) startProgram(name string, args ...string) (*os.Process, error) {
	output, err := os.Create(c.path(name + ".log"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = output.Close() }()

	cmd, done, err := startProcess(name, args, os.Environ(), c.dir, output)
	if err != nil {
		return nil, err
	}
	c.t.Cleanup(func() {
		if c.t.Failed() {
			c.t.Logf("%s:\n%s", name, c.log(name))
		}
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-done
	})
	return cmd.Process, nil
}

// startProcess starts a process in its own group. finished is closed once the process has
// exited and its group has been killed.
func startProcess(
	name string, args, env []string, dir string, output *os.File,
) (_ *exec.Cmd, finished <-chan struct{}, err error) {
	theirs, ours, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}

	shellArgs := append([]string{"-c", script, name}, args...)
	cmd := exec.Command("/bin/sh", shellArgs...) //nolint:noctx // killed when the test finishes
	cmd.Env = env
	cmd.Dir = dir
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	if err := errors.Join(cmd.Start(), theirs.Close()); err != nil {
		return nil, nil, errors.Join(err, ours.Close())
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = cmd.Wait() // callers inspect ProcessState
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = ours.Close()
	}()
	return cmd, done, nil
}

// log returns the last lines of a program's output.
func (c *Cluster) log(name string) string {
	text, _ := os.ReadFile(c.path(name + ".log")) // best effort
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-10):], []byte("\n")))
}

// Kubectl runs kubectl and returns its output.
func (c *Cluster) Kubectl(args ...string) string {
	c.t.Helper()

	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, "kubectl", args...)
	cmd.Env = append(os.Environ(), "KUBERC=off")
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Errorf("kubectl %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// StartControllers starts the controllers that create pods for Deployments and
// StatefulSets and bind their volumes.
func (c *Cluster) StartControllers() {
	c.t.Helper()

	if _, err := exec.LookPath(controllers); err != nil {
		c.t.Fatalf("test requires %s; install it in the same directory as %s", controllers, programs[0])
	}

	_, err := c.startProgram(controllers,
		"--kubeconfig="+c.path("kubeconfig"),
		"--leader-elect=false",
		"--secure-port=0",
		"--controllers=deployment-controller,replicaset-controller,statefulset-controller,"+
			"persistentvolume-binder-controller",
	)
	if err != nil {
		c.t.Fatal(err)
	}
}

// Freeze suspends the API server, so that kubectl hangs. It lasts until Thaw is called or
// the test finishes.
func (c *Cluster) Freeze() { c.signal(syscall.SIGSTOP) }

// Thaw resumes the API server after Freeze.
func (c *Cluster) Thaw() { c.signal(syscall.SIGCONT) }

func (c *Cluster) signal(s syscall.Signal) {
	c.t.Helper()
	if err := c.server.Signal(s); err != nil {
		c.t.Fatal(err)
	}
}
