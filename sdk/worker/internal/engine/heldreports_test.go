package engine

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestHeldReports_SuccessReplacesStart(t *testing.T) {
	messages := []wire.Msg{
		&wire.TaskStarted{Key: wire.StrKey("short")},
		&wire.TaskStarted{Key: wire.StrKey("long")},
		&wire.TaskFinished{Key: wire.StrKey("short")},
	}

	var held heldReports
	for _, m := range messages {
		held.add(m)
	}
	if !slices.Equal(held.messages, messages[1:]) {
		t.Errorf("got %+v", held.messages)
	}
}
