package statefile

import (
	"bytes"
	"encoding/gob"
	"reflect"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func TestConvert_Coordination(t *testing.T) {
	x, task := wire.StrKey("x"), wire.StrKey("task")
	ann := savedOwner{Client: "ann", Conn: 1, Host: "h"}
	anonymous := savedOwner{Conn: 2, Host: "h"}
	var value savedItem
	value.Value.Raw = []byte{1}
	value.Value.Frames = [][]byte{{2}}

	var file bytes.Buffer
	err := gob.NewEncoder(&file).Encode(savedCoordination{
		Queues: []savedQueue{{
			Name:  x,
			Max:   2,
			Items: []savedItem{{Key: task}, value},
			Users: map[savedOwner]int{ann: 2, anonymous: 1},
		}},
		Variables: []savedVariable{{x, value}},
		Semaphores: []savedSemaphore{{
			Name:    x,
			Max:     1,
			Timeout: time.Minute,
			Users:   []savedOwner{ann},
			Leases:  map[string]savedOwner{"l": anonymous},
		}},
		MultiLocks: []savedMultiLock{{"m", ann, []wire.Key{x}}},
		Flags:      []wire.Key{x},
	})
	if err != nil {
		t.Fatal(err)
	}

	var saved savedCoordination
	if err := gob.NewDecoder(&file).Decode(&saved); err != nil {
		t.Fatal(err)
	}

	client := record.Owner{Client: "ann"}
	host := record.Owner{Host: "h"}
	item := record.Item{Value: record.Value{Raw: []byte{1}, Frames: [][]byte{{2}}}}
	want := []record.Record{
		record.Queues.Put(string(x), record.Queue{
			Max:   2,
			Users: []record.User{{Owner: host, Count: 1}, {Owner: client, Count: 2}},
		}),
		record.QueueItems.Put("1", record.QueueItem{Queue: x, Number: 1, Item: record.Item{Key: task}}),
		record.QueueItems.Put("2", record.QueueItem{Queue: x, Number: 2, Item: item}),
		record.Variables.Put(string(x), item),
		record.Events.Put(string(x), true),
		record.Semaphores.Put(string(x),
			record.Semaphore{Max: 1, Timeout: time.Minute, Users: []record.User{{Owner: client, Count: 1}}}),
		record.Leases.Put(string(x)+"l", record.Lease{Semaphore: x, ID: "l", Owner: host}),
		record.MultiLocks.Put("m", record.MultiLock{Locks: []wire.Key{x}, Owner: client}),
	}

	got := saved.records()
	if len(got) != len(want) {
		t.Fatalf("%d records, want %d", len(got), len(want))
	}

	for i := range want {
		if !reflect.DeepEqual(got[i], want[i]) {
			t.Errorf("record %d is %+v, want %+v", i, got[i], want[i])
		}
	}
}
