//go:build unix

package doctest_test

import (
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

func TestBatches_CommandAsFuture(t *testing.T) {
	ctx := t.Context()
	client := connectTo(t, cluster.LocalOptions{})
	out, err := gdask.Command{Args: []any{"echo", "hello"}}.Submit(client).Result(ctx)
	if err != nil || string(out.Stdout) != "hello\n" {
		t.Fatalf("got %q, %v; want hello", out.Stdout, err)
	}
}
