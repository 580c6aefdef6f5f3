package gdask_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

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
		checkEqual(t, "no partitions fail", gdask.Shuffle(ctx, c, byPageAndDay, nil, 0)[0].Exception(ctx) != nil, true)
	})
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
