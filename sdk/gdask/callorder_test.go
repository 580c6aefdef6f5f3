package gdask

import (
	"testing"
	"testing/synctest"
)

func TestCallOrder_KeptAfterCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		order := new(callOrder)
		_, first := order.add()
		previous, second := order.add()
		third, _ := order.add()
		go order.finish(previous, second) // the second call is cancelled
		synctest.Wait()

		select {
		case <-third:
			t.Error("the third call does not wait for the first")
		default:
		}

		order.finish(nil, first)
		<-third
	})
}
