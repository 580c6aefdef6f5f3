//go:build !race

// The race detector multiplies the memory used by large values, which would get the
// workers killed.

package cluster

import (
	"context"
	"hash/crc32"
	"slices"
	"sync"
	"testing"
	"unsafe"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/units"
)

// filled returns fully resident bytes whose content differs for each n.
func filled(n, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(i>>12 + i + n)
	}
	return b
}

func checksum(b []byte) int { return int(crc32.ChecksumIEEE(b)) }

// largeValue holds either one contiguous block of numbers or many strings.
type largeValue struct {
	Name    string
	Numbers []float64
	Texts   []string
}

// newLargeValue returns a value of the given kind, "numbers" or "texts".
func newLargeValue(kind string, n, size int) largeValue {
	b := filled(n, size)
	v := largeValue{Name: kind}
	switch kind {
	case "numbers":
		v.Numbers = unsafe.Slice((*float64)(unsafe.Pointer(unsafe.SliceData(b))), size/8)
	case "texts":
		for part := range slices.Chunk(b, 1<<20) {
			v.Texts = append(v.Texts, unsafe.String(unsafe.SliceData(part), len(part)))
		}
	}
	return v
}

func (v largeValue) checksum() int {
	sum := crc32.ChecksumIEEE(unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(v.Numbers))), 8*len(v.Numbers)))
	for _, text := range v.Texts {
		sum = crc32.Update(sum, crc32.IEEETable, unsafe.Slice(unsafe.StringData(text), len(text)))
	}
	return int(sum)
}

// signal synchronizes two tasks in one process. It may fire more than once, because tasks
// can be rerun.
type signal struct {
	once sync.Once
	c    chan struct{}
}

func (s *signal) give() { s.once.Do(func() { close(s.c) }) }

var hasInput, mayFinish = signal{c: make(chan struct{})}, signal{c: make(chan struct{})}

var (
	largeResult = gdask.Func[largeValue]("clustertest.largeresult", newLargeValue)
	checksumOf  = gdask.Func[int]("clustertest.checksumof", func(v largeValue, _ int) int { return v.checksum() })

	// These run concurrently on one worker.
	checksumLater = gdask.Func[int]("clustertest.checksumlater", func(v largeValue) int {
		hasInput.give()
		<-mayFinish.c
		return v.checksum()
	})
	resultMeanwhile = gdask.Func[largeValue]("clustertest.resultmeanwhile", func(kind string, n, size int) largeValue {
		<-hasInput.c
		return newLargeValue(kind, n, size)
	})
	endChecksum = gdask.Func[bool]("clustertest.endchecksum", func(bool) bool {
		mayFinish.give()
		return true
	})
)

// Two workers each hold a value larger than half their memory limit. One computes its
// value while a task on it reads the other's. Clients and tasks on both workers then read
// the values concurrently, both through shared memory and over plain connections, as
// between machines.
func TestLargeValues_ReadKillsNoWorker(t *testing.T) {
	testprofile.EnablePolicies(t) // they affect memory use
	if testing.Short() {
		t.Skip("takes long")
	}

	withMain(t)
	for _, c := range []struct{ protocol, kind string }{{"tcp", "texts"}, {"ws", "numbers"}} {
		t.Run(c.protocol+" "+c.kind, func(t *testing.T) { testReadingLargeValues(t, c.protocol, c.kind) })
	}
}

func testReadingLargeValues(t *testing.T, protocol, kind string) {
	const limit = 256 << 20
	const size = limit * 55 / 100 &^ 7
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	c, err := Local(ctx, withProfile(LocalOptions{
		Workers:     2,
		Threads:     2,
		Protocol:    protocol,
		MemoryLimit: units.FormatBytes(limit),
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	var on []gdask.Options
	var addresses []string
	for _, w := range c.Workers() {
		addresses = append(addresses, w.Address)
		on = append(on, gdask.Options{Workers: []string{w.Address}})
	}

	small, err := gdask.Scatter(ctx, client, []string{"nobody can", "compute these again"},
		gdask.ScatterOptions{Workers: addresses})
	if err != nil {
		t.Fatal(err)
	}

	first := largeResult.With(on[0]).Submit(client, kind, 0, size)
	reader := checksumLater.With(on[1]).Submit(client, first)
	second := resultMeanwhile.With(on[1]).Submit(client, kind, 1, size)
	if err := gdask.Wait(ctx, second); err != nil {
		t.Fatal(err)
	}

	var readers sync.WaitGroup
	for i, large := range []*gdask.Future[largeValue]{first, second} {
		want := checksum(filled(i, size))
		readers.Go(func() {
			if v, err := large.Result(ctx); err != nil || v.checksum() != want {
				t.Errorf("a client reads another value, or %v", err)
			}
		})

		readers.Go(func() {
			if got, err := checksumOf.With(on[1-i]).Submit(client, large, i).Result(ctx); err != nil || got != want {
				t.Errorf("a task reads another value, or %v", err)
			}
		})
	}

	if _, err := endChecksum.With(on[1]).Submit(client, true).Result(ctx); err != nil {
		t.Error(err)
	}
	if got, err := reader.Result(ctx); err != nil || got != checksum(filled(0, size)) {
		t.Errorf("the first task reads another value, or %v", err)
	}

	readers.Wait()
	if texts, err := gdask.Gather(ctx, small); err != nil || len(texts) != len(small) {
		t.Errorf("scattered values are lost: %q, %v", texts, err)
	}

	for _, w := range c.Workers() {
		if !slices.Contains(addresses, w.Address) {
			t.Errorf("there is a new worker at %s: another one was lost", w.Address)
		}
	}
}
