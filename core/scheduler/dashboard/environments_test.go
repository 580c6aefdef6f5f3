package dashboard

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/status"
)

type sentPrograms struct{ noRequests }

func (sentPrograms) Programs(context.Context) ([]delivery.Info, error) {
	return []delivery.Info{{Name: "fit", ID: "f1"}, {Name: "sales", ID: "e1", Environment: true, CodeKey: "k1"}}, nil
}

func TestProgramsPage_ListsEnvironmentsApart(t *testing.T) {
	d, _ := newDashboard(t)
	d.requests = sentPrograms{}

	body := request(t, d, http.MethodGet, "/"+programsPath).Body.String()
	environments, programs, _ := strings.Cut(body, "<h2>Go programs")
	if !strings.Contains(environments, "<td>sales") || strings.Contains(programs, "<td>sales") || !strings.Contains(programs, "<td>fit") {
		t.Error(body)
	}
}

func TestProfile_TellsSameNamedFilesApart(t *testing.T) {
	d, _ := newDashboard(t)
	d.requests = sentPrograms{}

	want := map[string]string{
		"/store/k1/files/pricing.py": "pricing.py in sales (e1)",
		"/store/k2/files/pricing.py": "/store/k2/files/pricing.py",
		"/store/k3/files/pricing.py": "/store/k3/files/pricing.py",
		"/lib/json/decoder.py":       "json/decoder.py",
	}
	var functions []profile.Function
	for file := range want {
		functions = append(functions, profile.Function{Name: "f", File: file}, profile.Function{Name: "g", File: file})
	}

	if got := placesOf(functions, d.sentCode(t.Context())); !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestWorkerTotals_ReportSentEnvironments(t *testing.T) {
	workers := []status.Worker{{}, {Environment: "own"}, {Environment: "1f9a04c2d7e3aa"}}
	if newWorkerTotals(workers[:2]).SentEnvironments || !newWorkerTotals(workers).SentEnvironments {
		t.Error("only a sent environment adds the column")
	}
}
