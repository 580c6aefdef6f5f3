package logs_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/logs"
)

func TestWhenSlow_LogsOnce(t *testing.T) {
	for lasts, want := range map[time.Duration]int{time.Second: 0, 10 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			said := 0
			done := logs.WhenSlow(3*time.Second, func() { said++ })
			<-time.After(lasts)
			done()
			if said != want {
				t.Errorf("it spoke %d times in %v, want %d", said, lasts, want)
			}
		})
	}
}
