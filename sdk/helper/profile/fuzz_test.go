package profile

import (
	"bytes"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\x83\xa5count\x02\xabdescription\x80\xa8children\x81\xa1f\x81\xa5count\x01"))

	f.Fuzz(func(t *testing.T, raw []byte) {
		tree, err := Decode(wire.Opaque{Raw: raw})
		if err != nil {
			return
		}

		first, _ := tree.MarshalMsg(nil)
		if tree, err = Decode(wire.Opaque{Raw: first}); err != nil {
			t.Fatal(err)
		}
		if second, _ := tree.MarshalMsg(nil); !bytes.Equal(first, second) {
			t.Errorf("%q became %q", first, second)
		}
	})
}
