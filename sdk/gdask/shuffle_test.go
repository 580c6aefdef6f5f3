package gdask_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/gdask/gdask/sdk/gdask"
)

type pageView struct {
	Number int
	Page   string
	Day    time.Time
}

type pageAndDay struct {
	page string
	day  time.Time
}

var (
	byPageAndDay = gdask.DefineKey("by-page", func(v pageView) pageAndDay { return pageAndDay{v.Page, v.Day} })
	makeVisits   = gdask.Define("visits", func(_ context.Context, part int) (visits []pageView, _ error) {
		zone := time.FixedZone("", 1800*part)
		for i := part * 5000; i < (part+1)*5000 && part < 4; i++ {
			visits = append(visits, pageView{Number: i, Page: fmt.Sprint("page ", i%20), Day: time.Unix(int64(i%3)*86400, 0).In(zone)})
		}
		return visits, nil
	})
)

func TestShuffle_GroupsEqualKeysInOrder(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		for _, n := range []int{1, 3} {
			parts := makeVisits.Map(ctx, c, sequence(5)) // the last is empty
			partitions, err := gdask.Gather(ctx, gdask.Shuffle(ctx, c, byPageAndDay, parts, n))
			must(t, err)

			var all []int
			homes := map[[2]int]bool{} // key and partition
			for i, visits := range partitions {
				start := len(all)
				for _, v := range visits {
					all = append(all, v.Number)
					homes[[2]int{v.Number % 60, i}] = true
				}
				checkEqual(t, "the partition has rows, in order", len(visits) > 0 && slices.IsSorted(all[start:]), true)
			}

			slices.Sort(all)
			checkEqual(t, "rows", all, sequence(20_000))
			checkEqual(t, "pairs of a key and a partition", len(homes), 60)
		}

		checkEqual(t, "rows without parts", len(resultOf(t, ctx, gdask.Shuffle(ctx, c, byPageAndDay, nil, 2)[1])), 0)
		checkEqual(t, "rows of an empty file", len(rowsIn(t, ctx, gdask.Shuffle(ctx, c, byPageAndDay, nil, 0))), 0)
		for n, parts := range map[int][]*gdask.Future[[]pageView]{0: makeVisits.Map(ctx, c, sequence(1)), -1: nil} {
			checkEqual(t, "no partitions fail", gdask.Shuffle(ctx, c, byPageAndDay, parts, n)[0].Exception(ctx) != nil, true)
		}
	})
}

var (
	byRemainder = gdask.DefineKey("by-remainder", func(n int) int { return n % 1000 })
	hundredFrom = gdask.Define("hundred-from", func(_ context.Context, part int) ([]int, error) {
		return sequence(100 * (part + 1))[100*part:], nil
	})
)

func TestShuffle_StagesGiveTheSamePartitions(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	const parts, n = 70, 53

	all, err := gdask.Scatter(ctx, c, [][]int{sequence(100 * parts)}, gdask.ScatterOptions{})
	must(t, err)
	want, err := gdask.Gather(ctx, gdask.Shuffle(ctx, c, byRemainder, all, n))
	must(t, err)

	// No task can finish before the gate opens, so the scheduler has all of them.
	gate := countedStep(t, "await")
	first := hundredFrom.After(ctx, c, act.Submit(ctx, c, gate))
	inputs := append([]*gdask.Future[[]int]{first}, hundredFrom.Map(ctx, c, sequence(parts)[1:])...)
	partitions := gdask.Shuffle(ctx, c, byRemainder, inputs, n)

	s, err := c.Admin().Status(ctx)
	must(t, err)
	if tasks := s.Tasks.Total(); tasks > parts*n/2 {
		t.Errorf("%d parts and %d partitions take %d tasks", parts, n, tasks)
	}

	must(t, os.WriteFile(gate.Runs+".go", nil, 0o600))
	got, err := gdask.Gather(ctx, partitions)
	must(t, err)
	checkEqual(t, "partitions", got, want)
}

func TestSplitLines_DecompressesOrRefuses(t *testing.T) {
	want := slices.Repeat([]string{"a line", "another"}, 5000)
	text := []byte(strings.Join(want, "\n"))

	var zipped bytes.Buffer
	for half := range slices.Chunk(text, len(text)/2) { // as cat makes of several files
		w := gzip.NewWriter(&zipped)
		must(t, errorOf(w.Write(half)))
		must(t, w.Close())
	}

	split := func(name string, content []byte) ([]gdask.FilePart, error) {
		path := filepath.Join(t.TempDir(), name)
		must(t, os.WriteFile(path, content, 0o600))
		return gdask.SplitLines(path, 10)
	}

	for _, content := range [][]byte{zipped.Bytes(), zstd.EncodeTo(nil, text)} {
		parts, err := split("no-extension", content)
		must(t, err)
		checkEqual(t, "parts", len(parts), 1)
		checkEqual(t, "lines", collect(t, parts[0].Lines()), want)

		parts, err = split("truncated", content[:len(content)*3/4])
		must(t, err)
		var last error
		for line, err := range parts[0].Lines() {
			last = err
			checkEqual(t, "the line is complete", err != nil || slices.Contains(want[:2], line), true)
		}
		checkEqual(t, "a truncated file fails", last != nil, true)
	}

	for format, content := range map[string]string{"bzip2": "BZh91AY&SY\x01\xff", "xz": "\xfd7zXZ\x00\x00", "brotli": "\x1b\xff\x03"} {
		_, err := split("data.br", []byte(content+"padded beyond one part"))
		checkEqual(t, format+" is not split", strings.Contains(fmt.Sprint(err), "compressed with "+format), true)

		parts, err := split("data.br", []byte(content[:min(len(content), 9)]+"\x01"))
		must(t, err)
		for _, err = range parts[0].Lines() {
			break
		}
		checkEqual(t, format+" has no lines", strings.Contains(fmt.Sprint(err), "compressed with "+format), true)
	}

	parts, err := split("domains.com.br", []byte("BZh is text\n"))
	must(t, err)
	checkEqual(t, "a text file", collect(t, parts[0].Lines()), []string{"BZh is text"})
}

var storedBytes = gdask.Define("stored-bytes", func(_ context.Context, part gdask.FilePart) ([]byte, error) {
	r, err := part.Open()
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }()
	return io.ReadAll(r)
})

// Programs that decompress a part themselves rely on this.
func TestFilePart_OpenReturnsStoredBytes(t *testing.T) {
	ctx, owner := twoWorkerProcesses(t)
	stderr := newLineBuffer()
	c, err := gdask.NewClient(ctx, owner.Cluster(), gdask.ClientOptions{Stderr: stderr})
	must(t, err)
	defer c.Close()

	for _, content := range [][]byte{zstd.EncodeTo(nil, []byte("a line\n")), []byte("BZh91AY&SY\x01\xff")} {
		path := filepath.Join(t.TempDir(), "compressed")
		must(t, os.WriteFile(path, content, 0o600))
		parts, err := gdask.SplitLines(path, 1<<20)
		must(t, err)

		checkEqual(t, "bytes", resultOf(t, ctx, storedBytes.Submit(ctx, c, parts[0])), content)
	}
	stderr.wait(t, ctx, "Use FilePart.Lines")
}

func TestSplitLines_CoversEachLineOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lines")
	for _, content := range []string{"", "\n", "a", "a\n\nbc\r\ndef\ng", "a\n" + strings.Repeat("x", 100_000) + "\nb\n"} {
		must(t, os.WriteFile(path, []byte(content), 0o600))

		var want []string
		for line := range strings.Lines(content) {
			want = append(want, strings.TrimRight(line, "\r\n"))
		}

		for _, size := range []int64{1, 2, 3, 4, 5, 1<<63 - 1} {
			parts, err := gdask.SplitLines(path, size)
			must(t, err)

			var lines []string
			var joined strings.Builder
			for _, part := range parts {
				lines = append(lines, collect(t, part.Lines())...)
				r, err := part.Open()
				must(t, err)
				must(t, errorOf(io.Copy(&joined, r)))
				must(t, r.Close())
			}
			checkEqual(t, "lines", lines, want)
			checkEqual(t, "bytes", joined.String(), content)
			if size == 1 {
				checkEqual(t, "number of parts", len(parts), len(want))
			}
		}
	}

	checkEqual(t, "a truncated file fails", errorOf(gdask.FilePart{Path: path, Length: 1e6}.Open()) != nil, true)
	checkEqual(t, "a device fails", errorOf(gdask.SplitLines(os.DevNull, 1)) != nil, true)
}
