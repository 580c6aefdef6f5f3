//go:build unix

package ssh

import (
	"context"
	"debug/elf"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
)

// Jobs go to the host with the fewest, and a host listed twice gets twice as many.
func TestHosts_SpreadJobs(t *testing.T) {
	now := time.Now()
	a, b, c := newHost("a"), newHost("b"), newHost("c")
	hosts := []*host{a, b, a, c}
	var order strings.Builder
	for range 8 {
		h := chooseHost(hosts, nil, now)
		h.jobs++
		order.WriteString(h.name)
	}

	if got := order.String(); strings.Count(got, "a") != 4 || strings.Count(got, "b") != 2 || strings.Count(got[:4], "c") != 1 {
		t.Errorf("the order is %s", got)
	}

	b.jobs = 0
	b.avoidUntil = now.Add(time.Second)
	if h := chooseHost(hosts, nil, now); h.name == "b" {
		t.Error("a host that has failed gets the next job")
	}
	if h := chooseHost(hosts, nil, now.Add(time.Second)); h.name != "b" {
		t.Errorf("a second later it is %s", h.name)
	}
	if h := chooseHost(hosts, []*host{a, c}, now); h.name != "b" {
		t.Errorf("when the others have failed as well, it is %s", h.name)
	}
	if h := chooseHost(hosts, hosts, now); h != nil {
		t.Errorf("when all were tried, it is %s", h.name)
	}
}

func TestHosts_PerPool(t *testing.T) {
	c := config{
		jobSettings: jobSettings{Hosts: []string{"a"}, Executable: "gdask"},
		Pools:       map[string]jobSettings{"gpu": {Hosts: []string{"b"}}, "arm": {Executable: "gdask-arm"}},
	}

	for pool, want := range map[string]jobSettings{
		"":    c.jobSettings,
		"gpu": {Hosts: []string{"b"}, Executable: "gdask"},
		"arm": {Hosts: []string{"a"}, Executable: "gdask-arm"},
	} {
		if got, err := c.settingsOf(pool); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("pool %q: %+v, %v", pool, got, err)
		}
	}

	c.Hosts = nil
	if _, err := c.settingsOf("arm"); err == nil || !strings.Contains(err.Error(), "config.pools.arm.hosts") {
		t.Errorf("got %v", err)
	}
}

func TestHosts_Parse(t *testing.T) {
	for in, want := range map[string]string{
		"node1":              "node1",
		"Node1":              "Node1",
		"me@node1":           "me@node1",
		"node1:22":           "ssh://node1:22",
		"me@node1:2222":      "ssh://me@node1:2222",
		"SSH://me@node1:22/": "ssh://me@node1:22",
		"'node1',":           "node1",
		"::1":                "::1",
		"[::1]":              "::1",
		"me@[::1]:22":        "ssh://me@[::1]:22",
		"fe80::1%eth0":       "fe80::1%eth0",
	} {
		c := config{jobSettings: jobSettings{Hosts: []string{in}}, Pools: map[string]jobSettings{"gpu": {Hosts: []string{in}}}}
		if err := c.check(); err != nil || c.Hosts[0] != want || c.Pools["gpu"].Hosts[0] != want {
			t.Errorf("%q is read as %q and %q, %v; want %q", in, c.Hosts, c.Pools["gpu"].Hosts, err, want)
		}
	}

	for _, in := range []string{"-oProxyCommand=x:22", "–x", "a b"} {
		if err := (&config{jobSettings: jobSettings{Hosts: []string{in}}}).check(); err == nil {
			t.Errorf("%q was accepted", in)
		}
	}
}

// ssh accepts only host names and IPv4 addresses in URLs.
func TestHosts_AcceptedBySSH(t *testing.T) {
	for host, want := range map[string]string{
		"node1":              "node1 22",
		"node1:2222":         "node1 2222",
		"127.0.0.1:2222":     "127.0.0.1 2222",
		"me@[::1]:2222":      "::1 2222",
		"ssh://[::1]:2222/":  "::1 2222",
		"[::1]":              "::1 22",
		"ssh://[fe80::1%lo]": "fe80::1%lo 22",
	} {
		c := config{jobSettings: jobSettings{Hosts: []string{host}}}
		if err := c.check(); err != nil {
			t.Fatal(err)
		}

		port, name := destination(c.Hosts[0])
		out, err := exec.CommandContext(t.Context(), "ssh", slices.Concat([]string{"-F", "/dev/null", "-G"}, port, []string{"--", name})...).CombinedOutput()
		values := map[string]string{}
		for line := range strings.Lines(string(out)) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			values[key] = value
		}

		if got := values["hostname"] + " " + values["port"]; err != nil || got != want {
			t.Errorf("%s: ssh connects to %s, %v; want %s", host, got, err, want)
		}
	}
}

func TestSSHError_Advice(t *testing.T) {
	for _, c := range []struct {
		host string
		said sshError
		want string
	}{
		{"a", sshError{"ssh: connect to host a port 22: Connection refused"}, "host a: connect to host a port 22: Connection refused; " +
			"no SSH server is listening; start one, or specify its port, as in HOST:2222 or [::1]:2222"},
		{"me@::1:2222", sshError{"ssh: connect to host ::1:2222 port 22: Network is unreachable"},
			"Network is unreachable; if 2222 is the port, write me@[::1]:2222"},
		{"2001:db8::10", sshError{"ssh: connect to host 2001:db8::10 port 22: Network is unreachable"}, "Network is unreachable"},
		{"a", sshError{"Host key verification failed"}, "the key for the host is unknown; verify and accept it by running: ssh a"},
		{"a", sshError{"Host key verification failed", "kex_exchange_identification: Connection closed by remote host", "Connection closed by UNKNOWN port 65535"},
			"host a: Host key verification failed; the key for a jump host is unknown; verify and accept it by running: ssh a"},
		{"a", sshError{"me@b: Permission denied (publickey)", "Connection closed by UNKNOWN port 65535"},
			"copy your key to a jump host with ssh-copy-id, or load it with ssh-add, so that this works without a prompt: ssh a"},
		{"a", sshError{"kex_exchange_identification: Connection closed by remote host"}, "the host or a jump host is not accepting logins; try: ssh a"},
	} {
		if got := (client{}).explain(c.host, c.said).Error(); !strings.HasSuffix(got, c.want) {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestProgram_OtherPlatforms(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sourceFor(self, "OpenBSD riscv64", nil); err == nil ||
		!strings.Contains(err.Error(), "GOOS=openbsd GOARCH=riscv64") {
		t.Errorf("got %v", err)
	}

	machine := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	for _, command := range []string{self, "/bin/sh"} {
		s, err := sourceFor(command, "Linux "+machine, nil)
		if err != nil || s.Size == 0 || (s.Name == "sh") != (command != self) {
			t.Errorf("%s: %+v, %v", command, s, err)
		}
	}
}

func TestProgram_MatchesHostPlatform(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	content, err := os.ReadFile("/bin/sh")
	if err != nil {
		t.Fatal(err)
	}

	// ELF machine type.
	content[18] = byte(elf.EM_S390)
	content[19] = 0

	build := filepath.Join(t.TempDir(), "for-s390x")
	if err := os.WriteFile(build, content, 0o700); err != nil {
		t.Fatal(err)
	}
	if s, err := sourceFor(self, "Linux s390x", []string{"/bin/sh", build}); err != nil || s.Name != "for-s390x" {
		t.Errorf("got %+v, %v", s, err)
	}
	if _, err := sourceFor(self, "Linux riscv64", []string{"/no/such/build"}); err == nil ||
		!strings.Contains(err.Error(), "builds option: ") {
		t.Errorf("got %v", err)
	}
}

// The connection may break during the copy, or the host may lose power before the file is
// flushed.
func TestProgram_IncompleteCopyUnused(t *testing.T) {
	hosts := sshtest.Start(t, 1)
	m, _ := start(t, config{jobSettings: jobSettings{Hosts: hosts.Names}, ConnectOptions: optionsOf(hosts.Options)})
	source, err := sourceFor("/bin/sh", "Linux "+map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH], nil)
	if err != nil {
		t.Fatal(err)
	}

	open := func() *session {
		s, err := m.client.open(hosts.Names[0], hclog.NewNullLogger(), nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.close)
		return s
	}

	broken := open()
	if err := broken.send(receiveProgram(source.ID, source.Size)); err != nil {
		t.Fatal(err)
	}

	if _, err := io.WriteString(broken.input, "half of it"); err != nil {
		t.Fatal(err)
	}

	broken.close()

	s := open()
	find := func() string {
		path, err := s.query(t.Context(), programQuery(source.ID, source.Size))
		if err != nil {
			t.Fatal(err)
		}
		return path
	}
	if path := find(); path != "" {
		t.Errorf("the half of a program is used: %s", path)
	}

	h := newHost(hosts.Names[0])
	if err := m.copyProgram(context.Background(), h, source); err != nil {
		t.Fatal(err)
	}

	path := find()
	files, err := filepath.Glob(filepath.Join(filepath.Dir(path), "*"))
	if err != nil || len(files) != 1 || files[0] != path {
		t.Errorf("there are %q, %v, and the program is %q", files, err, path)
	}
	if err := os.Chmod(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, source.Size-1); err != nil {
		t.Fatal(err)
	}

	if path := find(); path != "" {
		t.Error("a program is used that has lost its end")
	}
}

func TestProgram_CopyRemovesNothing(t *testing.T) {
	cache := t.TempDir()
	store := filepath.Join(cache, "gdask", "programs")
	longAgo := time.Now().AddDate(0, -1, 0)
	files := []struct {
		name     string
		modified time.Time
		isKept   bool
	}{
		{"old", longAgo, true},
		{"recent", time.Now(), true},
		{"id", longAgo, true},
		{"unpacked.1/key/files/module.py", longAgo, true},
		{"working-directories/copy/result.csv", longAgo, true},
	}

	for _, f := range files {
		path := filepath.Join(store, f.name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chtimes(path, f.modified, f.modified))
		if err != nil {
			t.Fatal(err)
		}
	}

	shell := exec.CommandContext(t.Context(), "/bin/sh", "-c", receiveProgram("new", 4))
	shell.Env = append(os.Environ(), "XDG_CACHE_HOME="+cache)
	shell.Stdin = strings.NewReader("code")
	if output, err := shell.CombinedOutput(); err != nil || string(output) != "gdask: received\n" {
		t.Fatalf("got %q, %v", output, err)
	}

	for _, f := range files {
		if _, err := os.Stat(filepath.Join(store, f.name)); (err == nil) != f.isKept {
			t.Errorf("%s: kept is %v, want %v", f.name, err == nil, f.isKept)
		}
	}
}
