package sysusage

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"
)

// The structs in these tests list the fields of the kernel's headers in order, so they
// check the offsets independently.

func encode(t *testing.T, v any) []byte {
	t.Helper()
	b, err := binary.Append(nil, binary.LittleEndian, v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestXNU_DecodesRusage(t *testing.T) {
	type v4 struct {
		UUID                                                                        [16]byte
		User, System, IdleWakeups, InterruptWakeups, Pageins                        uint64
		Wired, Resident, Footprint, Start, Exit                                     uint64
		ChildUser, ChildSystem, ChildIdle, ChildInterrupt, ChildPageins, ChildTotal uint64
		DiskRead, DiskWritten                                                       uint64
		QoS                                                                         [7]uint64
		Billed, Serviced, LogicalWrites, MaxFootprint, Instructions, Cycles         uint64
		BilledEnergy, ServicedEnergy, IntervalMaxFootprint, Runnable                uint64
	}

	const year = 365 * 24 * 3600
	for _, hz := range []uint64{24e6, 1e9} {
		b := encode(t, v4{
			User:         year * hz,
			System:       2 * hz,
			Pageins:      7,
			Resident:     9 << 30,
			Footprint:    5 << 30,
			ChildUser:    hz,
			ChildSystem:  hz / 2,
			ChildPageins: 4,
			Runnable:     hz / 4,
		})
		if len(b) != len(rusageInfo{}) {
			t.Fatalf("the kernel writes %d bytes into a buffer of %d", len(b), len(rusageInfo{}))
		}

		r := (*rusageInfo)(b)
		want := Activity{
			CPU:      (year + 2) * time.Second,
			ChildCPU: 1500 * time.Millisecond,
			Runnable: 250 * time.Millisecond,
			PageIns:  11,
		}
		if got := r.activity(hz); got != want || r.footprint() != 5<<30 {
			t.Errorf("at %d Hz: got %+v and a footprint of %d, want %+v", hz, got, r.footprint(), want)
		}
	}
}

func TestXNU_SumsInterfaces(t *testing.T) {
	type ifmibdata struct {
		Name                                                       [16]byte
		Listeners, Flags, Queued, MaxQueued, Drops                 uint32
		Filler                                                     [4]uint32
		Kind                                                       [8]byte
		MTU, Metric                                                uint32
		Baudrate, Ipackets, Ierrors, Opackets, Oerrors, Collisions uint64
		Ibytes, Obytes, Imcasts, Omcasts, Iqdrops, Noproto         uint64
		ReceiveTiming, TransmitTiming                              uint32
		LastChange                                                 [2]int32
	}

	table := encode(t, []ifmibdata{{Ibytes: 1 << 40, Obytes: 2}, {}, {Ibytes: 3, Obytes: 1 << 33}})
	if received, sent, err := sumInterfaces(table); received != 1<<40+3 || sent != 1<<33+2 || err != nil {
		t.Errorf("received %d, sent %d, %v", received, sent, err)
	}
	if _, _, err := sumInterfaces(table[1:]); err == nil {
		t.Error("a table with another layout is accepted")
	}
}

func TestDescendants_ProcessTable(t *testing.T) {
	for pid, want := range map[int][]int{0: {1, 2, 4, 3}, 2: {4}, 3: nil, 99: nil} {
		if got := descendantsIn(map[int][]int{0: {0, 1}, 1: {2, 3}, 2: {4}}, pid); !slices.Equal(got, want) {
			t.Errorf("process %d: got %v, want %v", pid, got, want)
		}
	}
}
