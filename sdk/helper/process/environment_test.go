package process

import (
	"slices"
	"testing"
)

func TestEnvironment_AddAndReplace(t *testing.T) {
	env := WithDefaults([]string{"A=real", "B="}, map[string]string{"A": "1", "C": "1"},
		map[string]string{"C": "2", "B": "2", "D": "2"})
	if want := []string{"A=real", "B=", "C=1", "D=2"}; !slices.Equal(env, want) {
		t.Errorf("beneath: %q, want %q", env, want)
	}
	if got, want := WithOverrides(env, map[string]string{"A": "new", "E": "5"}), []string{"B=", "C=1", "D=2", "A=new", "E=5"}; !slices.Equal(got, want) {
		t.Errorf("overlay: %q, want %q", got, want)
	}
}
