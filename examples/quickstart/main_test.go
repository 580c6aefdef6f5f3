package main

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

// TestMain lets tests start clusters. Tests that only use Call do not need it.
func TestMain(m *testing.M) { cluster.RunTests(m) }

func TestSquare(t *testing.T) {
	got, err := square.Call(t.Context(), 3) // runs in this process, without a cluster
	if err != nil || got != 9 {
		t.Errorf("%d, %v", got, err)
	}
}

func TestSquare_OnCluster(t *testing.T) {
	client, err := gdask.NewClient(t.Context(), cluster.LocalOptions{Workers: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	got, err := gdask.Gather(t.Context(), square.Map(t.Context(), client, []int{1, 2, 3}))
	if err != nil || !slices.Equal(got, []int{1, 4, 9}) {
		t.Errorf("%v, %v", got, err)
	}
}
