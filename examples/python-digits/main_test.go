//go:build python

// This test requires GDASK_PYTHON to point to a Python with scikit-learn. Run it with
// "make interop".

package main

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

func TestMain(m *testing.M) { cluster.RunTests(m) }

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
