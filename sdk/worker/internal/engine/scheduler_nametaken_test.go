package engine

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestRegister_NameStaysTaken(t *testing.T) {
	for _, isAlive := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newScheduler(t, memoryTransport(t))
			lastSeen := int64(1)
			s.OnRegister = func(*wire.RegisterWorker) any {
				if isAlive {
					lastSeen++
				}
				return &wire.RegisterWorkerReply{Status: "error", Message: "name taken", Grace: 60, HolderLastSeen: lastSeen}
			}

			begin := time.Now()
			_, err := Start(t.Context(), Settings{StartOptions: startOptions(s.Address, t.TempDir()), Transports: s.set})
			outlastedGrace := time.Since(begin) > time.Minute
			if !strings.Contains(fmt.Sprint(err), "registration rejected: name taken") || outlastedGrace == isAlive {
				t.Errorf("alive = %t: after %v, got %v", isAlive, time.Since(begin), err)
			}
		})
	}
}
