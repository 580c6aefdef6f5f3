package actor

import (
	"errors"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestLostError_AdvisesOnce(t *testing.T) {
	err := &LostError{Key: wire.StrKey("a"), Err: errors.New("it is gone; create the actor again")}
	if strings.Count(err.Error(), "create the actor") != 1 {
		t.Error(err)
	}
}
