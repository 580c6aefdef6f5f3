package wire

import "testing"

func TestMetrics_ExtraStrings(t *testing.T) {
	sent := Metrics{Extra: map[string]any{DiskProblem: "it is full", "number": 1}}
	b, err := sent.MarshalMsg(nil)
	if err != nil {
		t.Fatal(err)
	}

	var received Metrics
	if _, err := received.UnmarshalMsg(b); err != nil {
		t.Fatal(err)
	}

	for _, m := range []*Metrics{&sent, &received} { // in-process, and over a connection
		a := m.ExtraText(DiskProblem)
		b := m.ExtraText("number")
		c := m.ExtraText("missing")
		if a != "it is full" || b != "" || c != "" {
			t.Errorf("%q, %q, %q", a, b, c)
		}
	}
}
