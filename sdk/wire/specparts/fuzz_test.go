package specparts

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
	"github.com/gdask/gdask/sdk/wire"
)

func FuzzReceive(f *testing.F) {
	spec := Spec{{Data: []byte("own")}, {Data: []byte("part"), Continues: true, Shared: true}}
	packed := Pack(spec, func(p Piece) int64 { return int64(len(p.Data) - len("own")) })
	f.Add(packed.Frames[0][len(packedHeader):], false)
	f.Add([]byte(testalloc.HugeArray), false)
	f.Add([]byte("\x91\x00"), true)

	f.Fuzz(func(t *testing.T, list []byte, hasItem bool) {
		task := &wire.ComputeTask{}
		task.RunSpec.Frames = [][]byte{append([]byte(packedHeader), list...), []byte("own")}
		if hasItem {
			task.Item = &wire.BatchItem{}
		}

		testalloc.Check(t, len(list), func() {
			Store{}.Receive([]wire.Msg{KeepMessage(1, []byte("part")), task}, func(*wire.ComputeTask, error) {})
			if pieces, ok := task.RunSpec.Ref.(Spec); ok {
				pieces.Join()
			}
		})
	})
}
