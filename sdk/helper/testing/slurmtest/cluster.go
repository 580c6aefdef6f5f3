//go:build unix

package slurmtest

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"text/template"
	"time"
)

const (
	startTimeout = time.Minute

	// startAttempts is the number of attempts to start a cluster, since another program may
	// take one of the chosen ports.
	startAttempts = 3

	// commandTimeout is the timeout for Slurm commands.
	commandTimeout = time.Minute
)

var (
	//go:embed cluster.sh
	script string

	//go:embed slurm.conf
	configText string
	config     = template.Must(template.New("slurm.conf").Parse(configText))
)

// Cluster is a controller with nodes named node1, node2 and so on. Each node advertises
// two CPUs and 4 GiB of memory, regardless of the actual machine.
//
// There are three partitions: main (the default), short (jobs are limited to one minute)
// and closed (jobs never start).
type Cluster struct {
	t   testing.TB
	dir string
}

// Start starts a cluster that runs for the duration of the test, and sets SLURM_CONF so
// that Slurm commands use it. lines are appended to its configuration.
//
// If Slurm is not installed, the test is skipped, or fails if CI is set. The test is
// always skipped in short mode.
func Start(t testing.TB, nodes int, lines ...string) *Cluster {
	t.Helper()

	if testing.Short() {
		t.Skip("skipping in short mode")
	}

	for _, name := range []string{"munged", "slurmctld", "slurmd", "sbatch"} {
		if _, err := exec.LookPath(name); err == nil {
			continue
		}

		message := fmt.Sprintf("test requires %s; install Slurm and MUNGE (Debian packages slurm-wlm and munge)", name)
		if os.Getenv("CI") != "" {
			t.Fatal(message)
		}
		t.Skip(message)
	}

	var errs []error
	for range startAttempts {
		c, err := start(t, nodes, lines)
		if err == nil {
			t.Setenv("SLURM_CONF", c.dir+"/slurm.conf")
			return c
		}
		errs = append(errs, err)
	}

	t.Fatalf("failed to start Slurm: %v", errors.Join(errs...))
	return nil
}

func start(t testing.TB, nodes int, lines []string) (_ *Cluster, err error) {
	t.Helper()

	dir, err := os.MkdirTemp("/tmp", "slurm") //nolint:usetesting // socket paths must be short
	if err != nil {
		return nil, err
	}

	names := make([]string, nodes)
	for i := range names {
		names[i] = fmt.Sprintf("node%d", i+1)
	}

	if err := writeConfig(dir, names, lines); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}

	args := append([]string{"-c", script, "cluster.sh"}, names...)
	cmd := exec.Command("sh", args...) //nolint:noctx // exits when its stdin is closed
	cmd.Dir = dir
	cmd.Stderr = os.Stderr

	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	stop := func() error { return errors.Join(stdin.Close(), cmd.Wait()) }
	ready := make(chan error, 1)
	go func() {
		_, err := bufio.NewReader(stdout).ReadString('\n')
		ready <- err
	}()

	select {
	case err = <-ready:
	case <-time.After(startTimeout):
		err = fmt.Errorf("not ready after %v", startTimeout)
	}

	if err != nil {
		logs := readLogs(dir)
		return nil, errors.Join(err, stop(), errors.New(logs))
	}

	c := &Cluster{t: t, dir: dir}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(readLogs(dir))
		}
		if err := stop(); err != nil {
			t.Errorf("failed to stop Slurm: %v", err)
		}
	})
	return c, nil
}

// writeConfig writes a cluster configuration that uses free ports.
func writeConfig(dir string, nodes, lines []string) error {
	type node struct {
		Name string
		Port int
	}

	values := struct {
		Dir, User, Host, Address string
		Port                     int
		Nodes                    []node
		Lines                    string
	}{Dir: dir, Lines: strings.Join(lines, "\n")}

	me, err := user.Current()
	if err != nil {
		return err
	}
	values.User = me.Username

	if values.Host, err = os.Hostname(); err != nil {
		return err
	}

	// Resolve the hostname the way the daemons do.
	addresses, err := new(net.Resolver).LookupNetIP(context.Background(), "ip4", values.Host)
	if err != nil {
		return fmt.Errorf("the Slurm daemons need the hostname to resolve; add it to /etc/hosts: %w", err)
	}

	values.Address = addresses[0].String()

	for i := range len(nodes) + 1 {
		l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", net.JoinHostPort(values.Address, "0"))
		if err != nil {
			return err
		}
		defer func() { _ = l.Close() }() // hold all ports until we return, so they are distinct

		port := l.Addr().(*net.TCPAddr).Port
		if i == 0 {
			values.Port = port
		} else {
			values.Nodes = append(values.Nodes, node{Name: nodes[i-1], Port: port})
		}
	}

	f, err := os.Create(filepath.Join(dir, "slurm.conf"))
	if err != nil {
		return err
	}
	return errors.Join(config.Execute(f, values), f.Close())
}

// readLogs returns the last lines of each daemon's log.
func readLogs(dir string) string {
	var b strings.Builder
	files, _ := filepath.Glob(filepath.Join(dir, "*.out")) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // best effort
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		fmt.Fprintf(&b, "%s:\n%s\n", filepath.Base(file), strings.Join(lines[max(0, len(lines)-5):], "\n"))
	}
	return b.String()
}

// Run runs a Slurm command, such as scontrol, and returns its output.
func (c *Cluster) Run(name string, args ...string) string {
	c.t.Helper()

	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()

	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		c.t.Errorf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// Freeze suspends the controller, so that Slurm commands hang. It lasts until Thaw is
// called or the test finishes.
func (c *Cluster) Freeze() { c.signal(syscall.SIGSTOP) }

// Thaw resumes the controller after Freeze.
func (c *Cluster) Thaw() { c.signal(syscall.SIGCONT) }

func (c *Cluster) signal(s syscall.Signal) {
	c.t.Helper()

	text, err := os.ReadFile(filepath.Join(c.dir, "controller.pid"))
	if err != nil {
		c.t.Fatal(err)
	}

	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		c.t.Fatal(err)
	}
	if err := syscall.Kill(pid, s); err != nil {
		c.t.Fatal(err)
	}
}
