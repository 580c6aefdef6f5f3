package gdask_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

// Workers spill results that do not fit in memory to disk.
func TestSpill_MoreDataThanMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) { moreDataThanMemory(t, o) })
	}
}

// smallMemoryTarget makes workers keep only 5 MiB of results in memory.
func smallMemoryTarget(t *testing.T, o cluster.LocalOptions) cluster.LocalOptions {
	t.Helper()

	memory := worker.DefaultMemory()
	memory.Target = 0.01
	memory.Compression = "none"
	o.MemoryLimit = "512MiB"
	o.Worker.Memory = &memory
	o.Worker.LocalDirectory = t.TempDir()
	return o
}

func filesOnDisk(t *testing.T, o cluster.LocalOptions) []string {
	t.Helper()

	files, err := filepath.Glob(filepath.Join(o.Worker.LocalDirectory, "worker-*", "storage", "*"))
	withNanny, nannyErr := filepath.Glob(filepath.Join(o.Worker.LocalDirectory,
		"worker-*", "dask-scratch-space", "worker-*", "storage", "*"))
	if err != nil || nannyErr != nil {
		t.Fatal(err, nannyErr)
	}
	return append(files, withNanny...)
}

func moreDataThanMemory(t *testing.T, o cluster.LocalOptions) {
	const blobs, size = 24, 1 << 20
	ctx := testContext(t, 120*time.Second)
	o = smallMemoryTarget(t, o)

	c := newClient(t, ctx, o)
	fs := make([]*gdask.Future[[]byte], blobs)
	for i := range fs {
		fs[i] = blob.Submit(c, size, byte(i))
	}

	lengths := make([]*gdask.Future[int], blobs)
	for i, f := range fs {
		lengths[i] = length.Submit(c, f)
	}

	for i, f := range lengths {
		if n, err := f.Result(ctx); err != nil || n != size {
			t.Fatalf("length of blob %d: %d, %v", i, n, err)
		}
	}

	testprofile.Eventually(t, "the writing of what is too much", func() bool { return len(filesOnDisk(t, o)) >= blobs/2 })
	for i, f := range fs {
		if got, err := f.Result(ctx); err != nil || !bytes.Equal(got, bytes.Repeat([]byte{byte(i)}, size)) {
			t.Fatalf("blob %d came back as %d bytes, %v", i, len(got), err)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if left, err := filepath.Glob(filepath.Join(o.Worker.LocalDirectory, "*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestSpill_RecomputesCorruptValues(t *testing.T) {
	const blobs, size = 16, 1 << 20
	ctx := testContext(t, 120*time.Second)
	o := smallMemoryTarget(t, clusterKinds["processes"])
	c := newClient(t, ctx, o)
	fs := make([]*gdask.Future[[]byte], blobs)
	for i := range fs {
		fs[i] = blob.Submit(c, size, byte(i))
	}

	if err := gdask.Wait(ctx, fs...); err != nil {
		t.Fatal(err)
	}

	testprofile.Eventually(t, "spilled values", func() bool { return len(filesOnDisk(t, o)) > 0 })
	for _, path := range filesOnDisk(t, o) {
		if err := os.Truncate(path, size/2); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
	}

	for i, f := range fs[:blobs/2] {
		if n, err := length.Submit(c, f).Result(ctx); err != nil || n != size {
			t.Fatalf("length of blob %d: %d, %v", i, n, err)
		}
	}

	for i, f := range fs {
		if got, err := f.Result(ctx); err != nil || !bytes.Equal(got, bytes.Repeat([]byte{byte(i)}, size)) {
			t.Fatalf("blob %d came back as %d bytes, %v", i, len(got), err)
		}
	}
}
