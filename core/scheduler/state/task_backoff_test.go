package state

import (
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// failWithBackoff submits x with a first delay of ten seconds, and fails its first attempt.
func (s *script) failWithBackoff() {
	d := taskDef("x")
	d.Retries = 2
	d.Annotations, _ = wire.OpaqueOf(map[string]any{wire.RetryDelayAnnotation: 10})
	s.submit("x", d)
	s.fail("w", "x")
}

func (s *script) expectRetryAfter(seconds int) {
	s.t.Helper()
	for range seconds {
		s.states("x waiting")
		s.wait(time.Second)
	}
	s.states("x processing")
}

func TestBackoff_Doubles(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.failWithBackoff()
	if text := s.m.Explain(wire.StrKey("x"))[0]; !strings.Contains(text, "retried in 10s") {
		t.Errorf("the explanation %q lacks the delay", text)
	}

	s.expectRetryAfter(10)
	s.fail("w", "x")
	s.expectRetryAfter(20)
	s.fail("w", "x")
	s.states("x erred")
}

func TestBackoff_BelongsToOneLifeOfTheKey(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.failWithBackoff()
	s.wait(time.Second)
	s.release("x")

	s.failWithBackoff()
	s.expectRetryAfter(10)
}
