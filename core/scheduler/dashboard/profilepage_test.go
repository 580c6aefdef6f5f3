package dashboard

import (
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/wire"
)

func TestProfile_CollapsesImports(t *testing.T) {
	frame := map[string]any{"count": 1}
	for _, file := range []string{"numpy.py", "<frozen importlib._bootstrap>", "job.py"} {
		frame["description"] = map[string]any{"filename": file, "name": "f"}
		frame = map[string]any{"count": 1, "children": map[string]any{file: frame}}
	}

	raw, err := msgp.AppendIntf(nil, frame)
	if err != nil {
		t.Fatal(err)
	}

	tree, err := profile.Decode(wire.Opaque{Raw: raw})
	if err != nil {
		t.Fatal(err)
	}
	if call := newProfileParts(tree, "", nil).Calls[0].Calls[0]; call.Name != "import" || len(call.Calls) > 0 {
		t.Errorf("%+v", call)
	}
}
