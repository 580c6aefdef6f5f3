package worker

import "testing"

func TestClass_Description(t *testing.T) {
	d := New[struct{}]("c", nil, Version("1.2.3"), Capabilities("spill")).Describe()
	if d.Version != "1.2.3" || d.Kind != "worker" || d.Name != "c" || d.Capabilities[0] != "spill" || d.Runtimes[0] != "go" {
		t.Errorf("described as %+v", d)
	}
	if d := New[struct{}]("c", nil).Describe(); d.Version != "0.0.0" || d.ConfigSchema != nil {
		t.Errorf("described as %+v", d)
	}
}
