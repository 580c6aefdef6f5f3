package gdask

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestRandomString_NotPartOfPrefix(t *testing.T) {
	for range 10_000 {
		if key := wire.StrKey("load-" + randomString()); key.Prefix() != "load" {
			t.Fatalf("key %s has the prefix %s", key, key.Prefix())
		}
	}
}
