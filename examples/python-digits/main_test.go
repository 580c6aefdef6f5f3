//go:build python

// This test requires GDASK_PYTHON to point to a Python with scikit-learn. Run it with
// "make interop".

package main

import (
	"context"
	"os"
	"slices"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

// TestMain calls cluster.Main because the worker processes re-execute the test binary.
func TestMain(m *testing.M) {
	remove := testdirs.Use()
	cluster.Main(func(context.Context) error {
		code := m.Run()
		remove()
		os.Exit(code)
		return nil
	})
}

func TestDigits_RecognizesDrawings(t *testing.T) {
	client, err := gdask.NewClient(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	best, err := search(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}

	found, err := read.Submit(client, train.Submit(client, best.penalty, best.gamma), images()).Result(t.Context())
	if err != nil || !slices.Equal(found, []int{0, 1, 2, 5, 4}) {
		t.Errorf("the drawings are read as %v, %v", found, err)
	}
}
