package actorcall

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
	"github.com/gdask/gdask/sdk/wire"
)

func FuzzOnce(f *testing.F) {
	f.Add([]byte("\x82\xaa" + laneField + "\xa1a\xac" + numberField + "\x01"))
	f.Add([]byte("\x82\xac" + numberField + "\x01\xaa" + laneField + testalloc.HugeArray))

	f.Fuzz(func(t *testing.T, raw []byte) {
		var r Replies
		testalloc.Check(t, len(raw), func() {
			r.Once(&wire.UnknownMsg{Map: wire.Opaque{Raw: raw}}, func() any { return nil })
		})

		for _, c := range r.lanes {
			c.expiry.Stop()
		}
	})
}
