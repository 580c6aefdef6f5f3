package peeruid

import (
	"net/netip"
	"strings"
	"testing"
)

// Another account's socket must never be mistaken for the one that is looked up.
func FuzzReadOwner(f *testing.F) {
	f.Add("0: 0100007F:0001 0100007F:0002 01 0:0 0:0 0 1000 0 5")
	f.Add("0: 00:1 :2 01 0:0 0:0 0 1000 0 5")

	f.Fuzz(func(t *testing.T, table string) {
		own := netip.MustParseAddrPort("127.0.0.1:1")
		peer := netip.MustParseAddrPort("127.0.0.1:2")
		if user, err := readOwner(strings.NewReader(table), own, peer); err == nil &&
			strings.Count(strings.ToUpper(table), "7F") < 2 {
			t.Errorf("found user %d", user)
		}
	})
}
