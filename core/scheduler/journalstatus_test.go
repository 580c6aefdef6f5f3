package scheduler

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

func TestJournalStatus_AfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		read := func(op string, v any) {
			t.Helper()
			if err := json.Unmarshal([]byte(fmt.Sprint(mustRequest(t, s, op))), v); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.loop.Do(t.Context(), func() { s.loop.Session().ReportLoss("a value is missing") }); err != nil {
			t.Fatal(err)
		}
		next := after(s, directory)
		suspend(t, s)
		<-time.After(time.Second) // gives the schedulers different start times
		s = start(t, next)

		var history status.History
		read("history", &history)
		if e := history.Events; len(e) != 2 || e[0].Type != status.StateLost || e[1].Type != status.Recovered ||
			history.Since.After(e[0].Time) {
			t.Errorf("history = %+v", history)
		}

		var cluster status.Cluster
		read("status", &cluster)
		if j := cluster.Journal; j == nil || j.Directory == "" || j.Problem != "" {
			t.Errorf("journal = %+v", j)
		}

		if !slices.ContainsFunc(cluster.Reasons, func(r status.Reason) bool {
			return r.Code == "state-lost" &&
				r.Level == status.Problem
		}) {
			t.Errorf("reasons = %+v", cluster.Reasons)
		}
	})
}
