package connect

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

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
