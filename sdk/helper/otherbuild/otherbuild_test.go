package otherbuild

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCopy_ReplacesLongerVariant(t *testing.T) {
	original := filepath.Join(t.TempDir(), "original")
	variant := filepath.Join(t.TempDir(), "variant")
	err := errors.Join(
		os.WriteFile(original, []byte("code"), 0o700),
		Copy(original, variant, " of the first build"),
		Copy(original, variant, " again"),
	)
	if err != nil {
		t.Fatal(err)
	}

	if got, err := os.ReadFile(variant); err != nil || string(got) != "code again" {
		t.Errorf("got %q, %v", got, err)
	}
}
