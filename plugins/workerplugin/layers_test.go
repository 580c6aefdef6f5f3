package workerplugin

import (
	"context"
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

// searchingProcess has exited, but the search for its daemons never finishes.
type searchingProcess struct {
	exitingProcess

	exited chan struct{}
}

func (p searchingProcess) Pid() int                { return -1 }
func (p searchingProcess) Exited() <-chan struct{} { return p.exited }
func (p searchingProcess) Done() <-chan struct{}   { return nil }
func (p searchingProcess) Exit() process.Exit      { return process.Exit{Code: 3} }

func TestExplainExit_DoesNotWaitForTheSearchForDaemons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := searchingProcess{exited: make(chan struct{})}
		close(p.exited)

		var ctx context.Context
		l := &Layers{layers: []layer{{name: "label"}}, lost: make(chan struct{})}
		ctx, l.stopWatch = context.WithCancel(t.Context())
		l.watchers.Go(func() { l.watch(ctx, "label", p, p) })

		if got := l.explainExit(process.Exit{Code: engineFailureCode}).Code; got != 3 {
			t.Errorf("got exit code %d, want the layer's, 3", got)
		}
		l.stopWatch()
		l.watchers.Wait()
	})
}
