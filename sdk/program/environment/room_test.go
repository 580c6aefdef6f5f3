package environment

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/program"
)

func TestCheckRoom_CountsOnlyWhatUnpackingNeeds(t *testing.T) {
	h := newHost(t)
	spec := newLayer(t, Package, "x", strings.Repeat("a", 100_000))
	layers := h.pack(spec, newLayer(t, Interpreter, "python", strings.Repeat("b", 100_000)))

	fits := func(size int64) bool {
		store := must(program.OpenStore(program.StoreOptions{Directory: h.Store.Directory, Size: size}))
		return CheckRoom(store, layers) == nil
	}

	if needed := layers[0].Size + layers[0].Unpacked; !fits(needed) || fits(needed-1) {
		t.Error("a new host needs room for the archive and its files")
	}

	h.unpack(spec)
	if needed := layers[0].Unpacked; !fits(needed) || fits(needed-1) {
		t.Error("a host that has the files needs no room for the archive")
	}
}
