package exec

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestPickledNames_OldProtocols(t *testing.T) {
	names := pickledNames{}
	err := names.add(wire.BytesOpaque([]byte("\x80\x02cshop.models\nNet\nq\x00)\x81q\x01.")))
	if err != nil || !names["shop.models"] {
		t.Errorf("got %v, %v", names, err)
	}
}
