package parent

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func gatherIn(t *testing.T, p *Programs, timeout time.Duration, peer string) (*Value, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return p.Gather(ctx, "a", peer, wire.StrKey("x"))
}

func TestGather_CopiesValue(t *testing.T) {
	p := newPrograms(t, Settings{})
	if _, err := gatherIn(t, p, time.Minute, "sends"); !errors.Is(err, ErrNoGather) {
		t.Errorf("without a program host: %v", err)
	}
	call(t, p, "a", "return 1")

	v, err := gatherIn(t, p, time.Minute, "sends")
	if err != nil || v.Nbytes != 1000 {
		t.Fatalf("got %+v, %v", v, err)
	}
	if b, err := v.As(reflect.TypeFor[[]byte]()); err != nil || len(b.([]byte)) != 1000 {
		t.Errorf("the value is %v, %v", b, err)
	}

	v.Release()
	if _, err := gatherIn(t, p, time.Minute, "is gone"); err == nil || !strings.Contains(err.Error(), "the peer is gone") {
		t.Errorf("from a peer that is gone: %v", err)
	}
	awaitNoValues(t, p)
}

func TestGather_DropsLateCopy(t *testing.T) {
	p := newPrograms(t, Settings{})
	call(t, p, "a", "return 1")
	if _, err := gatherIn(t, p, -time.Second, "sends"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("after the timeout: %v", err)
	}
	awaitNoValues(t, p)
}

func TestGather_SkipsHostsWithFewRuns(t *testing.T) {
	t.Setenv(maxRunsEnv, "1")
	p := newPrograms(t, Settings{})
	call(t, p, "a", "return 1")
	if _, err := gatherIn(t, p, time.Minute, "sends"); !errors.Is(err, ErrNoGather) { // the task may run in a different host
		t.Errorf("got %v", err)
	}
}

// awaitNoValues waits until the program host holds no values.
func awaitNoValues(t *testing.T, p *Programs) {
	t.Helper()
	for p.programHosts("a")[0].handles.results.Load() != 0 || call(t, p, "a", "handles")[0] != 0 {
		if t.Context().Err() != nil {
			t.Fatal("the program host keeps values")
		}
	}
}
