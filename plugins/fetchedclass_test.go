//go:build unix

package plugins

import (
	"bytes"
	"context"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// binaryFor returns the contents of a Linux binary for a machine that no test runs on.
func binaryFor(t *testing.T, machine elf.Machine) string {
	t.Helper()
	header := elf.Header64{Type: uint16(elf.ET_EXEC), Machine: uint16(machine), Version: 1, Ehsize: 64}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01")
	var b bytes.Buffer
	must(t, binary.Write(&b, binary.LittleEndian, header))
	return b.String()
}

func checksumOf(content string) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content)))
}

// putFile writes an executable, unless content is empty.
func putFile(t *testing.T, path, content string) {
	t.Helper()
	if content != "" {
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(content), 0o700))
	}
}

// lockIn writes a lock file with the contents of one plugin by platform, and returns its path.
func lockIn(t *testing.T, dir, key string, contents map[string]string) string {
	t.Helper()

	lock := &lockfile.File{Format: lockfile.Format, Plugins: map[string]lockfile.Plugin{}}
	if len(contents) > 0 {
		lock.Plugins[key] = lockfile.Plugin{Files: map[string]lockfile.Binary{}}
	}

	for platform, content := range contents {
		lock.Plugins[key].Files[platform] = lockfile.Binary{Checksum: checksumOf(content), Source: "./source"}
	}

	path := filepath.Join(dir, lockfile.Name)
	must(t, lock.Write(path, func() error { return nil }))
	return path
}

// journey describes the files on a cluster's machine and on a job's, and what the job runs.
type journey struct {
	cluster, kept, source, host string            // file contents; "" if there is no such file
	locked                      map[string]string // contents by platform
	checksumOf                  string            // contents that the configuration pins
	strict                      bool
	platform                    string // the job's; "" for this machine's

	runs   string // contents of the chosen file; "" if the host's plugin is used unchecked
	sent   bool
	byPath bool
	fails  string
}

func TestJob_SelectsExecutable(t *testing.T) {
	const one, two, far = "#!/bin/sh\n# 1\n", "#!/bin/sh\n# 2\n", "linux/s390x"
	here := lockfile.Platform()
	mine := binaryFor(t, elf.EM_LOONGARCH)
	theirs := binaryFor(t, elf.EM_S390)
	both := map[string]string{here: mine, far: theirs}
	for name, j := range map[string]journey{
		"found":                 {cluster: one, runs: one, sent: true, byPath: true},
		"found on both":         {cluster: one, host: one, runs: one, byPath: true},
		"found, other on host":  {cluster: one, host: two, runs: one, sent: true, byPath: true},
		"found, strict":         {cluster: one, host: one, strict: true, fails: "plugins.strict is set"},
		"found, no interpreter": {cluster: "#!/no/such/python\n", host: two, sent: true},
		"found, far":            {cluster: mine, platform: far, fails: "is linux/s390x, but the cluster's"},
		"found, far, on host":   {cluster: mine, host: two, platform: far},
		"only on host":          {host: two},
		"locked": {
			cluster: one,
			host:    two,
			locked:  map[string]string{here: one},
			strict:  true,
			runs:    one,
			sent:    true,
		},
		"locked, on host":      {cluster: one, host: one, locked: map[string]string{here: one}, runs: one},
		"locked, only on host": {host: one, locked: map[string]string{here: one}, runs: one},
		"locked, only other":   {host: two, locked: map[string]string{here: one}, fails: "is not installed"},
		"locked, modified":     {cluster: two, host: two, locked: map[string]string{here: one}, fails: "does not match"},
		"locked script, far":   {cluster: one, locked: map[string]string{here: one}, platform: far, runs: one, sent: true},
		"locked, far, kept":    {cluster: mine, kept: theirs, locked: both, platform: far, runs: theirs, sent: true},
		"locked, far, source":  {cluster: mine, source: theirs, locked: both, platform: far, runs: theirs, sent: true},
		"locked, far, outdated": {
			cluster:  mine,
			kept:     theirs + "old",
			locked:   both,
			platform: far,
			fails:    "plugin install --platform linux/s390x",
		},
		"locked, far, no build": {
			cluster:  mine,
			host:     two,
			locked:   map[string]string{here: mine},
			platform: far,
			fails:    "has builds only for " + here,
		},
		"checksum": {
			cluster:    one,
			host:       two,
			checksumOf: one,
			locked:     map[string]string{here: two},
			runs:       one,
			sent:       true,
		},
		"checksum of host's": {cluster: mine, host: two, checksumOf: two, platform: far, runs: two},
		"checksum of no file": {
			cluster:    one,
			host:       one,
			checksumOf: two,
			fails:      "no file matches plugins.worker.mine.checksum",
		},
		"checksum, other platform": {cluster: mine, checksumOf: mine, platform: far, fails: "pins a build for linux/loong64"},
	} {
		t.Run(name, j.test)
	}
}

func (j journey) test(t *testing.T) {
	const file = "gdask-plugin-worker-mine"
	dir := t.TempDir()
	host := filepath.Join(t.TempDir(), file)
	putFile(t, filepath.Join(dir, file), j.cluster)
	putFile(t, lockfile.BuildPath(dir, j.platform, "worker", "mine"), j.kept)
	putFile(t, filepath.Join(dir, "source"), j.source)
	putFile(t, host, j.host)

	s := Settings{
		Dirs:     []string{dir},
		LockFile: lockIn(t, dir, "worker/mine", j.locked),
		Strict:   j.strict,
		Environ:  []string{},
		Logger:   hclog.NewNullLogger(),
	}
	if j.checksumOf != "" {
		s.Classes = map[string]ClassSettings{"mine": {Checksum: checksumOf(j.checksumOf)}}
	}

	cluster, err := NewWorkerClasses(s)
	must(t, err)
	defer func() { must(t, cluster.Close(t.Context())) }()

	if j.platform == "" {
		j.platform = lockfile.Platform()
	}

	system, arch, _ := strings.Cut(j.platform, "/")
	plugin, read := cluster.PluginForJob(&delivery.Find{Class: "mine", OS: system, Arch: arch})
	sent := false
	fetcher := &delivery.Fetcher{Store: program.StoreOptions{Directory: filepath.Join(t.TempDir(), "store")}, Logger: s.Logger}
	fetcher.Call = func(_ context.Context, m wire.Msg, reply wire.Body) error {
		data, err := read(m.(*delivery.Read).Offset, delivery.PieceSize)
		sent = true
		reply.(*delivery.ReadReply).Data = delivery.Compress(data)
		return err
	}

	f := &fetchedClass{name: "mine", settings: &s, installed: []string{host}}
	got, err := f.obtain(t.Context(), fetcher, plugin)
	if j.fails != "" {
		if err == nil || !strings.Contains(err.Error(), j.fails) || strings.Contains(err.Error(), "%!") {
			t.Errorf("got %v, want %q", err, j.fails)
		}
		return
	}

	must(t, err)
	must(t, f.use(got))
	defer func() { must(t, f.close()) }()

	content, _ := os.ReadFile(got.path) // empty if there is no path
	if string(content) != j.runs || sent != j.sent {
		t.Errorf("runs %q, sent %v; want %q, %v", content, sent, j.runs, j.sent)
	}
	if want := checksumOf(j.runs); j.runs != "" && ((j.byPath && got.checksum != "") || (!j.byPath && got.checksum != want)) {
		t.Errorf("checksum %q; by path: %v", got.checksum, j.byPath)
	}
}

func TestJob_KeepsPluginUnknownToScheduler(t *testing.T) {
	f := new(fetchedClass)
	plugin := &delivery.Plugin{Pinned: true}
	if f.remember(nil) != nil || f.remember(plugin) != plugin || f.remember(nil) != plugin {
		t.Error("the cluster's choice was forgotten")
	}
}

// No other test may run a protocol of this name, since any of the user's running instances counts as installed.
func TestJob_VerifiesCommPlugin(t *testing.T) {
	const locked = "#!/bin/sh\n# 1\n"
	for name, c := range map[string]struct{ platform, host, fails string }{
		"same":            {lockfile.Platform(), locked, ""},
		"missing":         {lockfile.Platform(), "", "copy the locked gdask-plugin-comm-idle for " + lockfile.Platform()},
		"other":           {lockfile.Platform(), "#!/bin/sh\n", "does not match the cluster's"},
		"script from far": {"linux/s390x", locked, ""},
		"other from far":  {"linux/s390x", "#!/bin/sh\n", "plugin install --platform " + lockfile.Platform()},
	} {
		dir := t.TempDir()
		putFile(t, filepath.Join(dir, "gdask-plugin-comm-idle"), c.host)

		sent, err := Settings{
			Dirs:     []string{dir},
			Strict:   true,
			LockFile: lockIn(t, dir, "comm/idle", map[string]string{c.platform: locked}),
		}.ForJob()
		must(t, err)
		text, err := json.Marshal(sent)
		must(t, err)
		must(t, os.Remove(sent.LockFile))

		s := Settings{Environ: []string{"XDG_RUNTIME_DIR=" + dir}, Logger: hclog.NewNullLogger()}
		s.Builtins = []*worker.Class{worker.New[struct{}](worker.Threadpool, nil)}
		must(t, json.Unmarshal(text, &s))
		s.Transports, err = comm.NewSet()
		must(t, err)
		s.CommPlugins, err = NewCommPlugins(s)
		must(t, err)
		classes, err := NewWorkerClasses(s)
		must(t, err)

		err = classes.ExplainInJob(classes.JoinCluster(t.Context(), worker.Threadpool,
			worker.StartOptions{Scheduler: "idle://127.0.0.1:1"}))
		if (c.fails == "" && err != nil) ||
			(c.fails != "" && (err == nil || !strings.Contains(err.Error(), c.fails) ||
				!strings.HasPrefix(err.Error(), "on host "))) {
			t.Errorf("%s: got %v, want %q", name, err, c.fails)
		}
		must(t, classes.Close(t.Context()))
	}
}

func TestRestart_UsesNewlyLockedPath(t *testing.T) {
	self, err := os.Executable()
	must(t, err)

	first, second := t.TempDir(), t.TempDir()
	install := func(dir string) string {
		script := fmt.Sprintf("#!/bin/sh\n: >'%s/ran'\nexec '%s'\n", dir, self)
		putFile(t, filepath.Join(dir, "gdask-plugin-worker-mycustom"), script)
		return lockIn(t, first, "worker/mycustom", map[string]string{lockfile.Platform(): script})
	}

	f := newFixture(t, func(s *Settings, c *ClassSettings) {
		s.Dirs = []string{first}
		s.LockFile = install(second)
		c.Command = ""
		s.Environ = append(s.Environ, "GDASK_PLUGIN_PATH="+second)
	})

	w := f.start(t, "mycustom", fakeclass.Plain)
	install(first)

	must(t, w.(hosting.Restarter).Restart(t.Context(), "upgrade"))
	if _, err := os.Stat(filepath.Join(first, "ran")); err != nil {
		t.Errorf("the new file did not run: %v", err)
	}
}
