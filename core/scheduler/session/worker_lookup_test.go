package session

import (
	"testing"
)

func TestFindWorkers_AddressForms(t *testing.T) {
	a := &Worker{Address: "tls://10.0.0.1:1234", Name: "Alice"}
	b := &Worker{Address: "tcp://[::1]:1", Name: "alice"}
	s := Session{workers: map[string]*Worker{a.Address: a, b.Address: b}, sortedWorkers: []*Worker{a, b}}
	for name, want := range map[string]*Worker{
		"tls://10.0.0.1:1234":  a,
		"10.0.0.1:1234":        a,
		"TLS://10.0.0.1:1234/": a,
		"10.0.0.1":             a,
		"Alice":                a,
		"alice":                b,
		"[::1]:1":              b,
		"'tcp://[::1]:1'":      b,
	} {
		if found := s.FindWorkers([]string{name}); len(found) != 1 || found[0] != want {
			t.Errorf("%q: found %d workers, want %s", name, len(found), want.Address)
		}
	}

	if found := s.FindWorkers([]string{"", "::1:1", "10.0.0.1:12"}); len(found) > 0 {
		t.Errorf("found %s", found[0].Address)
	}
}
