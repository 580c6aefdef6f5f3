package journal

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// restarted returns a directory in which n schedulers have each saved one step.
func restarted(t *testing.T, n int) *memoryfs.FS {
	t.Helper()

	m := memoryfs.New(nil)
	for i := range n {
		j := start(t, m)
		save(j, step(i)...)
		synctest.Wait()
		must(t, j.Close(t.Context()))
	}
	return m
}

// crashedLog returns the files of a scheduler that was killed after three steps, the name
// of its log, and the size of that log at each sync.
func crashedLog(t *testing.T) (files map[string][]byte, name string, syncs []int) {
	t.Helper()

	m := memoryfs.New(nil)
	j := start(t, m)
	name = only(t, m.After(memoryfs.Killed), openLog)

	for i := range 4 {
		if i > 0 {
			save(j, step(i-1)...)
		}
		syncs = append(syncs, len(m.After(memoryfs.LostAll)[name]))
	}

	files = m.After(memoryfs.Killed)
	must(t, j.Close(t.Context()))
	return files, name, syncs
}

func zeroed(data []byte, from, to int) []byte {
	data = slices.Clone(data)
	clear(data[from:min(to, len(data))])
	return data
}

func TestCrash_TruncatesTornTail(t *testing.T) {
	files, name, syncs := crashedLog(t)
	data := files[name]
	for end := syncs[0]; end <= len(data); end++ {
		for _, torn := range [][]byte{data[:end], append(data[:end:end], bytes.Repeat([]byte{1}, 100)...), zeroed(data, end, len(data))} {
			want := 0
			for _, size := range syncs[1:] {
				if bytes.HasPrefix(torn, data[:size]) {
					want++
				}
			}

			m := memoryfs.New(edited(files, name, torn))
			j, r, err := tryOpen(t, m)
			if err != nil || steps(t, r) != want || r.Clean || r.Incomplete != "" ||
				!bytes.Equal(m.After(memoryfs.Killed)[name], torn) {
				t.Fatalf("cut at %d: want %d steps, got %+v, %v", end, want, r, err)
			}

			j.Begin()
			save(j, step(want)...)
			if got := steps(t, recovered(t, m.After(memoryfs.LostAll))); got != want+1 {
				t.Fatalf("cut at %d: %d steps after continuing from %d", end, got, want)
			}
			must(t, j.Close(t.Context()))
		}
	}
}

func TestCrash_PartialLastWrite(t *testing.T) {
	files, name, syncs := crashedLog(t)
	data := files[name][:syncs[3]] // the third sync has not returned
	for from := syncs[2]; from < len(data); from++ {
		torn := zeroed(data, from, from+8)
		if got := steps(t, recovered(t, edited(files, name, torn))); got != 2 && !bytes.Equal(torn, data) {
			t.Fatalf("zeros at %d: %d steps", from, got)
		}
	}
}

func wantRefused(t *testing.T, files map[string][]byte, words ...string) {
	t.Helper()

	m := memoryfs.New(files)
	_, _, err := tryOpen(t, m)
	for _, w := range append(words, "move the directory aside") {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Fatalf("want %q, got %v", w, err)
		}
	}

	if !maps.EqualFunc(m.After(memoryfs.Killed), files, bytes.Equal) {
		t.Fatal("the files were changed")
	}
}

func TestOpen_RejectsCorruptSyncedData(t *testing.T) {
	files, name, syncs := crashedLog(t)
	for from := range syncs[3] {
		if bad := zeroed(files[name], from, min(from+8, syncs[3])); !bytes.Equal(bad, files[name]) {
			wantRefused(t, edited(files, name, bad), name, "damaged at offset")
		}
	}

	synctest.Test(t, func(t *testing.T) {
		files := restarted(t, maxFiles+2).After(memoryfs.Killed)
		for _, kind := range []string{snapshotFile, sealedLog, closedLog} {
			name := only(t, files, kind)
			for at, data := 0, files[name]; at < len(data); at++ {
				flipped := slices.Clone(data)
				flipped[at] ^= 0x40
				for _, bad := range [][]byte{data[:at], flipped, zeroed(data, at, len(data))} {
					if !bytes.Equal(bad, data) {
						wantRefused(t, edited(files, name, bad), name, "damaged at offset")
					}
				}
			}
		}
	})
}

func TestOpen_RejectsMissingFilesAndNewFormats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, n := range []int{3, maxFiles + 2} {
			files := restarted(t, n).After(memoryfs.Killed)
			for name, data := range files {
				if _, ok := parseName(name); ok {
					without := maps.Clone(files)
					delete(without, name)
					wantRefused(t, without, "is missing")
					wantRefused(t, edited(files, name, append([]byte(versionPrefix+"5\n"), data[len(versionLine):]...)), name, "newer release")
				}
			}
		}
		wantRefused(t, map[string][]byte{"1.other": []byte(versionPrefix + "12\n")}, "format version 12")
	})
}

// lifetime starts a scheduler that compacts its predecessors' logs, saves steps and stops.
func lifetime(t *testing.T, m *memoryfs.FS, epoch, acknowledged *atomic.Int64) {
	t.Helper()

	j, _, err := tryOpen(t, m)
	must(t, err)
	epoch.Store(j.Begin().Number)

	for range 4 {
		save(j, step(int(acknowledged.Load()))...)
		acknowledged.Add(1)
		synctest.Wait()
	}
	must(t, j.Close(t.Context()))
}

// Every operation fails in turn, and in each run the scheduler crashes before every operation.
func TestCrash_NoSilentLossAtAnyStep(t *testing.T) {
	type image struct {
		files               map[string][]byte
		epoch, acknowledged int64
	}

	for failing, more := int64(0), true; more; failing++ {
		synctest.Test(t, func(t *testing.T) {
			m := restarted(t, maxFiles)
			var epoch, acknowledged, changes atomic.Int64
			acknowledged.Store(maxFiles)

			var mu sync.Mutex
			var images []image
			m.SetFaults(0, func(op, _ string) error {
				if op == "read" || op == "open" || op == "list" || op == "stat" {
					return nil
				}

				n := changes.Add(1)

				mu.Lock()
				defer mu.Unlock()

				for _, c := range []memoryfs.Crash{memoryfs.Killed, memoryfs.LostAll, memoryfs.LostContents} {
					e, a := epoch.Load(), acknowledged.Load()
					if failing == 0 || (n > failing && n < failing+20) {
						images = append(images, image{m.After(c), e, a})
					}
				}

				if n == failing {
					return syscall.EIO
				}
				return nil
			})

			lifetime(t, m, &epoch, &acknowledged)
			more = changes.Load() > failing

			for _, im := range append(images, image{m.After(memoryfs.LostAll), epoch.Load(), acknowledged.Load()}) {
				j, r, err := tryOpen(t, memoryfs.New(im.files))
				if err != nil || (int64(steps(t, r)) < im.acknowledged && r.Incomplete == "") ||
					(failing == 0 && r.Incomplete != "") {
					t.Fatalf("operation %d failed, %d steps acknowledged: %v, %+v, %v",
						failing, im.acknowledged, slices.Sorted(maps.Keys(im.files)), r, err)
				}
				if e := j.Begin(); e.Number <= im.epoch || j.Status().Problem != "" {
					t.Fatalf("operation %d failed: epoch %d after %d, %+v", failing, e.Number, im.epoch, j.Status())
				}
				must(t, j.Close(t.Context()))
			}

			if got := steps(t, recovered(t, m.After(memoryfs.LostAll))); got != maxFiles+4 {
				t.Fatalf("operation %d failed: %d steps after Close", failing, got)
			}
		})
	}
}

func TestCompaction_RemovesOldFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := restarted(t, 40).After(memoryfs.Killed)
		if r := recovered(t, files); steps(t, r) != 40 || !r.Clean || len(files) > maxFiles+1 {
			t.Errorf("%+v in %v", r, slices.Sorted(maps.Keys(files)))
		}
	})
}

func TestCompaction_ShrinksWithState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		j := start(t, m)
		large := record.Value{Raw: make([]byte, 12<<20)}
		for _, key := range []string{"a", "b", "c"} {
			save(j, record.SchedulerPlugins.Put(key, large))
		}

		synctest.Wait()
		only(t, m.After(memoryfs.Killed), snapshotFile)
		save(j, record.SchedulerPlugins.Delete("a"), record.SchedulerPlugins.Delete("b"), record.SchedulerPlugins.Delete("c"))

		pass(2 * minCompactionInterval)
		if s := j.Status(); s.Bytes > 1000 || s.Problem != "" {
			t.Errorf("%+v", s)
		}
		must(t, j.Close(t.Context()))
	})
}

func TestCompaction_HangDoesNotDelaySync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := restarted(t, maxFiles)
		j, _, err := tryOpen(t, m)
		must(t, err)
		resume := make(chan struct{})
		m.SetFaults(0, hang(resume, "read"))
		j.Begin()

		synctest.Wait()
		if took := timed(func() { save(j, step(maxFiles)...) }); took > 0 ||
			steps(t, recovered(t, m.After(memoryfs.LostAll))) != maxFiles+1 {
			t.Errorf("took %s", took)
		}

		close(resume)
		must(t, j.Close(t.Context()))
	})
}

func TestCompaction_ReportsCorruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := restarted(t, maxFiles)
		j, _, err := tryOpen(t, m)
		must(t, err)

		files := m.After(memoryfs.Killed)
		files[only(t, files, closedLog)][100]++
		j.Begin()
		synctest.Wait()

		save(j, step(maxFiles)...)
		if p := j.Status().Problem; !strings.Contains(p, "damaged") || !strings.Contains(p, "cannot resume") {
			t.Error(p)
		}
		if err := j.Close(t.Context()); !errors.Is(err, ErrNotSaved) {
			t.Error(err)
		}
	})
}
