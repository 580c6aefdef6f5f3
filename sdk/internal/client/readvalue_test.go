package client

import (
	"fmt"
	"testing"

	"github.com/tinylib/msgp/msgp"
)

func TestReadValue_AcceptsTuplesAsKeys(t *testing.T) {
	b := msgp.AppendString(msgp.AppendMapHeader(nil, 2), "digests")
	b, _ = msgp.AppendIntf(msgp.AppendMapHeader(b, 1), []any{"execute", "seconds"})
	b = msgp.AppendInt(b, 3)
	b = msgp.AppendString(msgp.AppendString(b, "name"), "w")

	v, _, err := readValue(b)
	if got := fmt.Sprint(v); err != nil || got != "map[digests:map[[execute seconds]:3] name:w]" {
		t.Errorf("got %s, %v", got, err)
	}
	if _, _, err := readValue(b[:len(b)-1]); err == nil {
		t.Error("a truncated response was accepted")
	}
}
