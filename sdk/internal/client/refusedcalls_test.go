package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// refusing returns an unconnected client and a record of its reports about rejected calls.
func refusing() (*Client, *[]string) {
	var reports []string
	c := &Client{keys: newKeyStates()}
	c.refused.report = func(function string, calls int, reason error) {
		reports = append(reports, fmt.Sprintf("%d of %s: %v", calls, function, reason))
	}
	return c, &reports
}

func TestRefusedCalls_ReportedIfUnobserved(t *testing.T) {
	broken := errors.New("takes 1 argument")
	for name, fetch := range map[string]func(f *Future) error{
		"nobody":    func(*Future) error { return nil },
		"Exception": func(f *Future) error { return f.Exception(t.Context()) },
		"Result": func(f *Future) error {
			_, err := f.Result(t.Context())
			return err
		},
		"Gather": func(f *Future) error {
			_, err := f.c.Gather(t.Context(), []*Future{f}, true)
			return err
		},
		"another call": func(f *Future) error { return f.SubmitError() },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, reports := refusing()
			fs := c.RejectCalls("add", broken, "\xa1a", "\xa1b")
			if err := fetch(&fs[1]); err != broken && name != "nobody" { //nolint:errorlint // callers must get the unwrapped error
				t.Errorf("%s returned %v", name, err)
			}

			<-time.After(2 * initialReportDelay)
			synctest.Wait()

			var want []string
			if name == "nobody" {
				want = []string{"1 of add: takes 1 argument"}
			}
			if !slices.Equal(*reports, want) {
				t.Errorf("%s asked: %q, want %q", name, *reports, want)
			}
		})
	}
}

func TestRefusedCalls_Grouped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reports := refusing()
		for i := range 3600 {
			c.RejectCalls("add", fmt.Errorf("wrong %d", i), wire.Key("\xa1a"))
			<-time.After(time.Second)
			synctest.Wait()
		}

		c.RejectCalls("open", errors.New("no such type"), "\xa1o")
		c.ReportRefusedCalls()
		c.ReportRefusedCalls()

		synctest.Wait()
		if n := len(*reports); n > 20 || n < 5 || !strings.HasSuffix((*reports)[0], " of add: wrong 0") ||
			!slices.Contains(*reports, "1 of open: no such type") {
			t.Errorf("%d reports: %q", n, *reports)
		}
	})
}
