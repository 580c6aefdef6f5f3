package state

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func (s *script) joinWithMemory(name string, limit int64) {
	s.t.Helper()
	s.do(AddWorker{Address: name, NThreads: 1, Status: "running", MemoryLimit: limit, Capabilities: Capabilities{GDask: true}, Runtimes: []string{"go", "python"}})
}

func TestNextUses_FollowGraphOrder(t *testing.T) {
	s := newScript(t)
	s.joinWithMemory("w", 1<<30)
	s.submit("d", "a", "b<-a", "c<-b", "d<-a,c")

	for _, step := range []struct {
		key  string
		want wire.NextUses
	}{
		{"a", wire.NextUses{Result: 1, Inputs: []int64{}}},
		{"b", wire.NextUses{Result: 1, Inputs: []int64{2}}},
		{"c", wire.NextUses{Result: 1, Inputs: []int64{wire.NoNextUse}}},
		{"d", wire.NextUses{Result: wire.UnknownNextUse, Inputs: []int64{wire.NoNextUse, wire.NoNextUse}}},
	} {
		if got := s.run("w", step.key).NextUses; !reflect.DeepEqual(got, &step.want) {
			t.Errorf("%s: got %+v, want %+v", step.key, got, step.want)
		}
		s.finish("w", step.key)
	}
}

func TestNeighbors_FullWorkerTakesHeadOfQueue(t *testing.T) {
	for nbytes, want := range map[int64]bool{1 << 10: false, 1 << 29: true} {
		s := newScript(t)
		s.joinWithMemory("v", 1<<30)
		s.joinWithMemory("w", 1<<30)

		var tasks []any
		var blocks []string
		for i := range 20 {
			blocks = append(blocks, fmt.Sprint("block-", i))
			tasks = append(tasks, blocks[i])
		}
		all := strings.Join(blocks, ",")
		s.submit("min max", append(tasks, "min<-"+all, "max<-"+all)...)

		workers := s.m.workers.list
		ahead := slices.MaxFunc(slices.Concat(workers[0].processing, workers[1].processing), comparePriority)
		head := ahead.restrictions.queue.peek()
		if comparePriority(ahead, head) < 0 {
			t.Fatalf("no worker is ahead of %s", head.key)
		}

		s.finish(ahead.processingOn.address, ahead.key.String(), nbytes)
		if got := head.state == Processing; got != want {
			t.Errorf("with %d bytes, %s is %s", nbytes, head.key, head.state)
		}
	}
}
