//go:build unix

package plugins

import (
	"debug/elf"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

const farPlatform = "linux/s390x"

// mixedCluster is a cluster's machine whose jobs run on another platform.
type mixedCluster struct {
	*WorkerClasses
	t     *testing.T
	dir   string
	store *VersionStore
}

// start replaces the launcher and the store, like a restart.
func (c *mixedCluster) start() {
	var err error
	lock := filepath.Join(c.dir, lockfile.Name)
	c.WorkerClasses, err = NewWorkerClasses(Settings{Dirs: []string{c.dir}, LockFile: lock, Environ: []string{}, Logger: hclog.NewNullLogger()})
	must(c.t, err)

	store := new(VersionStore)
	store.SetPlaces(program.StoreOptions{Directory: filepath.Join(c.dir, "versions"), Size: 1})
	store.Manage(c.WorkerClasses)
	c.store = store
	c.t.Cleanup(func() { must(c.t, store.Close()) })
}

func farBuild(t *testing.T, version string) string { return binaryFor(t, elf.EM_S390) + version }

// install installs a version. far says where its other build is: "installed", "on hosts" or "nowhere".
func (c *mixedCluster) install(version, far string) {
	own, other := filepath.Join(c.dir, "gdask-plugin-worker-mine"), lockfile.BuildPath(c.dir, farPlatform, "worker", "mine")
	must(c.t, os.RemoveAll(own))
	must(c.t, os.RemoveAll(other))

	locked := map[string]string{lockfile.Platform(): binaryFor(c.t, elf.EM_LOONGARCH) + version}
	putFile(c.t, own, locked[lockfile.Platform()])
	if far != "nowhere" {
		locked[farPlatform] = farBuild(c.t, version)
	}
	if far == "installed" {
		putFile(c.t, other, locked[farPlatform])
	}
	lockIn(c.t, c.dir, "worker/mine", locked)
}

// ask returns the reply to a job, and the contents that it can download.
func (c *mixedCluster) ask() (*delivery.Plugin, string) {
	plugin, read := c.PluginForJob(&delivery.Find{Class: "mine", Worker: "0", OS: "linux", Arch: "s390x"})
	if read == nil {
		return plugin, ""
	}

	content, err := read(0, delivery.PieceSize)
	must(c.t, err)
	return plugin, string(content)
}

func (c *mixedCluster) installAndReject(version string) {
	c.install(version, "installed")
	c.store.SetRejected([]versions.File{RecordOf(c.Installed("mine"))})
}

func newMixedCluster(t *testing.T, far string) (*mixedCluster, *File) {
	c := &mixedCluster{t: t, dir: t.TempDir()}
	c.install("good", far)
	c.start()
	return c, c.Select(t.Context(), "mine")
}

func TestOtherPlatform_DoesNotGetRejectedBuild(t *testing.T) {
	c, accepted := newMixedCluster(t, "installed")
	c.installAndReject("bad")
	if _, got := c.ask(); got != farBuild(t, "good") {
		t.Errorf("after the revert, the job got %q", got)
	}

	must(t, c.store.AddWithBuilds(t.Context(), accepted))
	text, err := json.Marshal(RecordOf(accepted))
	must(t, err)

	var record versions.File
	must(t, json.Unmarshal(text, &record))
	must(t, c.store.Retain(t.Context(), []versions.File{record}))
	must(t, c.store.Close())

	c.start()
	stored, err := c.store.Open(t.Context(), record)
	must(t, err)
	Pin(c.WorkerClasses, "mine", stored)
	c.installAndReject("bad")
	if _, got := c.ask(); got != farBuild(t, "good") {
		t.Errorf("after a restart, the job got %q", got)
	}

	c.install("repaired", "installed")
	if _, got := c.ask(); got != farBuild(t, "repaired") {
		t.Errorf("after another install, the job got %q", got)
	}
}

func TestOtherPlatform_BuildIsStoredBeforeAnyJobAsks(t *testing.T) {
	c, accepted := newMixedCluster(t, "installed")
	must(t, c.store.AddWithBuilds(t.Context(), accepted))

	stored, err := c.store.Open(t.Context(), RecordOf(accepted))
	must(t, err)
	Pin(c.WorkerClasses, "mine", stored)
	c.installAndReject("bad")
	if _, got := c.ask(); got != farBuild(t, "good") {
		t.Errorf("the job got %q", got)
	}
}

func TestOtherPlatform_BuildInstalledAfterStartJoinsVersion(t *testing.T) {
	c, _ := newMixedCluster(t, "nowhere")

	// Only the lock file and the other build change.
	putFile(t, lockfile.BuildPath(c.dir, farPlatform, "worker", "mine"), farBuild(t, "good"))
	own := binaryFor(t, elf.EM_LOONGARCH) + "good"
	lockIn(t, c.dir, "worker/mine", map[string]string{lockfile.Platform(): own, farPlatform: farBuild(t, "good")})
	c.ask()

	c.installAndReject("bad")
	if _, got := c.ask(); got != farBuild(t, "good") {
		t.Errorf("the job got %q", got)
	}
}

func TestOtherPlatform_IgnoresLockFileOfNextVersion(t *testing.T) {
	c, accepted := newMixedCluster(t, "nowhere")
	lockIn(t, c.dir, "worker/mine", map[string]string{lockfile.Platform(): "next", farPlatform: farBuild(t, "next")})
	c.ask()
	if builds := RecordOf(accepted).Builds; builds != nil {
		t.Errorf("the accepted version has %v", builds)
	}
}

func TestOtherPlatform_HostsMustHaveAcceptedBuild(t *testing.T) {
	c, accepted := newMixedCluster(t, "on hosts")
	must(t, c.store.AddWithBuilds(t.Context(), accepted))
	c.installAndReject("bad")

	plugin, got := c.ask()
	if got != "" || !plugin.Pinned || plugin.Executable.ID != idOf(checksumOf(farBuild(t, "good"))) {
		t.Errorf("the job got %q and %+v", got, plugin)
	}
}

func TestOtherPlatform_RefusesIfOnlyRejectedVersionHasBuild(t *testing.T) {
	c, accepted := newMixedCluster(t, "nowhere")
	accepted.setVersion("0.9")
	c.installAndReject("bad")

	plugin, got := c.ask()
	if got != "" || !plugin.Pinned || plugin.Executable.ID != "" || !strings.Contains(plugin.Problem, "has no build for it") {
		t.Errorf("the job got %q and %+v", got, plugin)
	}
}

func TestOtherPlatform_RefusesRejectedScript(t *testing.T) {
	c, _ := newMixedCluster(t, "nowhere")
	putFile(t, filepath.Join(c.dir, "gdask-plugin-worker-mine"), "#!/bin/sh\n")
	lockIn(t, c.dir, "worker/mine", nil)
	c.store.SetRejected([]versions.File{RecordOf(c.Installed("mine"))})

	if plugin, got := c.ask(); got != "" || !strings.Contains(plugin.Problem, "has no build for it") {
		t.Errorf("the job got %q and %+v", got, plugin)
	}
}

func TestOtherPlatform_VersionKeepsChecksumOfHostsBuild(t *testing.T) {
	c, accepted := newMixedCluster(t, "on hosts")
	own := binaryFor(t, elf.EM_LOONGARCH) + "good"
	lockIn(t, c.dir, "worker/mine", map[string]string{lockfile.Platform(): own, farPlatform: farBuild(t, "next")})
	c.learnBuilds(accepted)

	if got := RecordOf(accepted).Builds[farPlatform].Checksum; got != checksumOf(farBuild(t, "good")) {
		t.Errorf("the accepted version has %s", got)
	}
}

// An upgrade that begins with the other platforms changes the lock file while the accepted executable is still installed.
func TestOtherPlatform_VersionKeepsItsFirstBuild(t *testing.T) {
	c, accepted := newMixedCluster(t, "installed")
	own := binaryFor(t, elf.EM_LOONGARCH) + "good"
	lockIn(t, c.dir, "worker/mine", map[string]string{lockfile.Platform(): own, farPlatform: farBuild(t, "next"), "plan9/arm": "new"})
	c.ask()

	builds := RecordOf(accepted).Builds
	if len(builds) != 2 || builds[farPlatform].Checksum != checksumOf(farBuild(t, "good")) {
		t.Errorf("the accepted version has %v", builds)
	}
}

// The build may have been added to the accepted version, before an executable with the same version number was rejected.
func TestOtherPlatform_GetsBuildOfSameVersionNumber(t *testing.T) {
	c, accepted := newMixedCluster(t, "nowhere")
	c.installAndReject("bad")

	if _, got := c.ask(); got != farBuild(t, "bad") || c.Started("0", "mine").Equal(accepted) {
		t.Errorf("the job got %q, and counts as running %v", got, c.Started("0", "mine"))
	}
}

func TestOtherPlatform_BuildIsRejectedByItself(t *testing.T) {
	c, accepted := newMixedCluster(t, "installed")
	install := func(version string) {
		path := lockfile.BuildPath(c.dir, farPlatform, "worker", "mine")
		must(t, os.Remove(path))
		putFile(t, path, farBuild(t, version))
		lockIn(t, c.dir, "worker/mine", map[string]string{
			lockfile.Platform(): binaryFor(t, elf.EM_LOONGARCH) + "good",
			farPlatform:         farBuild(t, version),
		})
	}

	install("bad")
	if c.Installed("mine").Equal(accepted) {
		t.Fatal("the other build is no change")
	}

	c.store.SetRejected([]versions.File{RecordOf(c.Installed("mine"))})
	if _, got := c.ask(); got != farBuild(t, "good") || c.Started("0", "mine") != accepted {
		t.Errorf("after the revert, the job got %q", got)
	}

	install("repaired")
	if _, got := c.ask(); got != farBuild(t, "repaired") || c.Started("0", "mine").Equal(accepted) {
		t.Errorf("after another install, the job got %q", got)
	}
}

// Installing what the lock file already names does not change that file.
func TestOtherPlatform_LockedBuildInstalledAfterStartIsKept(t *testing.T) {
	c, _ := newMixedCluster(t, "on hosts")
	putFile(t, lockfile.BuildPath(c.dir, farPlatform, "worker", "mine"), farBuild(t, "good"))
	c.ask()

	c.installAndReject("bad")
	if _, got := c.ask(); got != farBuild(t, "good") {
		t.Errorf("the job got %q", got)
	}
}
