package connect

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

func TestReadLaunch_Version1(t *testing.T) {
	sample, err := os.ReadFile("testdata/launch-v1")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "launch"), sample, 0o600); err != nil {
		t.Fatal(err)
	}

	got, err := readLaunch(dir)
	if err != nil {
		t.Fatal(err)
	}

	want := &launch{
		Version:   1,
		Files:     []configFile{{"/tmp/sample/cluster.yaml", []byte("cluster: {n-workers: 1, threads-per-worker: 3}\n")}},
		Environ:   []string{"HOME=/tmp/sample", "PATH=/usr/bin:/bin"},
		Directory: "/tmp/sample",
		Threads:   2,
		Memory:    100 << 20,
		Values: map[string]string{
			"cluster.manager":            "local",
			"cluster.n-workers":          "1",
			"cluster.threads-per-worker": "3",
		},
		BatchDirectory: "/tmp/sample/.local/state/gdask/background/node1/batches",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestReadLaunch_DamagedCount(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(dir, "launch")
	if err := os.WriteFile(path, []byte("\x81\xa5Files\xdd\x00\x40\x00\x00"), 0o600); err != nil {
		t.Fatal(err)
	}

	testalloc.Check(t, 0, func() {
		if _, err := readLaunchFile(path); err == nil || !strings.Contains(err.Error(), "is damaged") {
			t.Errorf("got %v", err)
		}
	})
}

// sampleRequest returns the request in testdata/request-v1, so it must not change.
func sampleRequest() *launch {
	return &launch{
		Version:        1,
		Manager:        "slurm",
		Files:          []configFile{{"/tmp/sample/slurm.yaml", []byte("cluster: {threads-per-worker: 8}\n")}},
		Environ:        []string{"HOME=/tmp/sample", "SBATCH_QOS=long"},
		Directory:      "/tmp/sample",
		Threads:        4,
		Memory:         2 << 30,
		Values:         map[string]string{"cluster.manager": "slurm", "cluster.threads-per-worker": "8"},
		BatchDirectory: "/tmp/sample/batches",
		Remote:         true,
		Group:          "batches-0123456789ab",
		Class:          "audit",
		Needs:          needs{Partition: "gpu", Account: "physics", TaskTime: time.Hour, Jobs: 5, GPUs: 1, Devices: []string{"0"}},
		JobTime:        2 * time.Hour,
		LongestJob:     4 * time.Hour,
		Sharing:        cluster.Sharing{Family: "batches-aaaaaaaaaaaa", Tenant: "batches-bbbbbbbbbbbb"},
		NeedsDirectory: true,
		Description:    "on slurm with 0 to 5 jobs",
	}
}

func TestReadGroup_Version1(t *testing.T) {
	sample, err := os.ReadFile("testdata/request-v1")
	if err != nil {
		t.Fatal(err)
	}

	want := sampleRequest()
	background := &launch{BatchDirectory: t.TempDir()}
	requests := filepath.Join(background.BatchDirectory, "requests")
	if err := os.Mkdir(requests, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(requests, want.Group), sample, 0o600); err != nil {
		t.Fatal(err)
	}

	got, err := background.readGroup(want.Group)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
}
