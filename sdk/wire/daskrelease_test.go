package wire

import (
	"errors"
	"maps"
	"os"
	"strings"
	"testing"
)

func TestDaskRelease_RejectsOld(t *testing.T) {
	for release, accepted := range map[string]bool{
		OldestDask:        true,
		"2025.4.1":        true,
		"2025.10.0":       true,
		"2031.1.0":        true,
		"2026.7.1+3.gabc": true,
		"2026.7.1.dev0":   true,
		"":                true,
		"unknown":         true,
		"2025.3.1":        false,
		"2024.12.1":       false,
		"2022.12.1+ds.1":  false,
		"2.30.0":          false,
	} {
		err := CheckDaskRelease("client", release)
		if (err == nil) != accepted {
			t.Errorf("%q: %v", release, err)
		}
		if err == nil {
			continue
		}

		var e *DaskReleaseError
		if !errors.As(err, &e) || !strings.Contains(err.Error(), release) || !strings.Contains(err.Error(), OldestDask) {
			t.Errorf("%q: %v", release, err)
		}
	}
}

// OldestDask must match the oldest release that the test suite runs against.
func TestDaskRelease_OldestIsTested(t *testing.T) {
	b, err := os.ReadFile("../python/requirements-oldest.txt")
	if err != nil || !strings.Contains(string(b), "\ndistributed=="+OldestDask+"\n") {
		t.Errorf("sdk/python/requirements-oldest.txt has another release of distributed than %s: %v", OldestDask, err)
	}
}

func TestDaskRelease_ParsesPackageVersions(t *testing.T) {
	b, err := AppendValue(nil, map[string]any{"host": "h", "packages": map[string]any{"dask": "2026.1.0", "lz4": nil, "odd": 1}})
	if err != nil {
		t.Fatal(err)
	}
	if got := PackageVersions(Opaque{Raw: b}); !maps.Equal(got, map[string]string{"dask": "2026.1.0", "lz4": "", "odd": "1"}) {
		t.Error(got)
	}

	for _, bad := range []Opaque{{}, StringOpaque("x"), {Raw: b[:len(b)-3]}} {
		PackageVersions(bad) // must not panic
	}
}
