package workerplugin

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

func TestExplainExit_WaitsForALayerThatIsReapedAfterItsEngine(t *testing.T) {
	for engineCode, want := range map[int]int{engineFailureCode: 3, 0: 0, 2: 2} {
		synctest.Test(t, func(t *testing.T) {
			l := &Layers{layers: []layer{{name: "label"}}, lost: make(chan struct{})}
			time.AfterFunc(lossDelay/2, func() {
				l.loss.Store(&LayerError{exit: &process.Exit{Code: 3}})
				close(l.lost)
			})

			if got := l.explainExit(process.Exit{Code: engineCode}).Code; got != want {
				t.Errorf("after the engine's code %d: got %d, want %d", engineCode, got, want)
			}
			<-l.lost
		})
	}
}
