package launch

import "testing"

// A configured version matches every version that starts with the same numbers.
func TestIdentity_WrongVersion(t *testing.T) {
	for _, c := range []struct {
		want, says string
		accepted   bool
	}{
		{"", "1.20", true}, {"1.2", "1.2", true}, {"1.2", "1.2.7", true}, {"1", "1.20.3", true},
		{"1.2", "1.20", false}, {"1.2", "1.20.1", false}, {"1.2", "1", false}, {"1.2", "", false}, {"1.2.7", "1.2", false}, {"2", "1.2", false},
	} {
		s := Spec{Path: "p", Kind: "worker", Name: "n", Version: c.want}
		if err := s.checkIdentity("worker", "n", c.says); (err == nil) != c.accepted {
			t.Errorf("version %q for the configured %q: %v", c.says, c.want, err)
		}
	}
}

func TestIdentity_WrongPlugin(t *testing.T) {
	s := Spec{Path: "p", Kind: "worker", Name: "n"}
	for _, c := range []struct {
		anyName    bool
		kind, name string
		accepted   bool
	}{
		{false, "worker", "n", true}, {false, "comm", "n", false}, {false, "worker", "other", false},
		{true, "worker", "other", true}, {true, "comm", "n", false},
	} {
		s.AnyName = c.anyName
		if (s.checkIdentity(c.kind, c.name, "1") == nil) != c.accepted {
			t.Errorf("%+v: %v", c, s.checkIdentity(c.kind, c.name, "1"))
		}
	}
}
