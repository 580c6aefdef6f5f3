package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
)

// TestMain lets tests start clusters.
func TestMain(m *testing.M) { cluster.RunTests(m) }

func TestRides_GroupedByPickupDay(t *testing.T) {
	parts, err := writeTask.Call(t.Context(), Sample{Dir: t.TempDir(), Rides: 1000})
	if err != nil {
		t.Fatal(err)
	}

	week, err := countTask.Call(t.Context(), parts[0])
	if err != nil {
		t.Fatal(err)
	}

	rides := 0
	for _, day := range week {
		rides += day.Rides
		median, most := day.quantile(0.5), day.quantile(0.95)
		if mean := day.Cents / day.Rides; median < 8 || median > 18 || most < 2*median || mean < 1000 || mean > 2500 {
			t.Errorf("half of %d rides take %d minutes, 95 %% take %d, and their mean fare is %d cents",
				day.Rides, median, most, mean)
		}
	}

	if rides != 1000 {
		t.Errorf("%d rides were counted", rides)
	}
}

func TestQuantiles_CoverAllRides(t *testing.T) {
	var a, b Week
	a[1].Rides = 60
	a[1].Minutes[4] = 60
	b[1].Rides = 40
	b[1].Minutes[9] = 40

	week, err := merge(t.Context(), []Week{a, b})
	if err != nil {
		t.Fatal(err)
	}

	day := week[1]
	if day.Rides != 100 || day.quantile(0.5) != 5 || day.quantile(0.6) != 5 || day.quantile(0.61) != 10 || day.quantile(1) != 10 {
		t.Errorf("%+v", day)
	}
}

func TestCluster_MatchesSequentialRun(t *testing.T) {
	client, err := gdask.NewClient(t.Context(), cluster.LocalOptions{Workers: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if err := compare(t.Context(), client, t.TempDir(), 20, 100); err != nil { // fails if the results differ
		t.Error(err)
	}

	broken := filepath.Join(t.TempDir(), "broken.csv.gz")
	if err := os.WriteFile(broken, []byte("no rides"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := countOnCluster(t.Context(), client, []gdask.FilePart{{Path: broken, Length: 8}}); err == nil {
		t.Error("a broken file has a result")
	}
}

func TestConfig_SelectsWorkerPlugin(t *testing.T) {
	if testing.Short() {
		t.Skip("builds a plugin")
	}

	t.Setenv("GDASK_PLUGIN_PATH", filepath.Dir(conformance.Build(t, "../worker-minimal", "mycustom")))
	client, err := connect(t.Context(), []string{"cluster.yaml"})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if err := compare(t.Context(), client, t.TempDir(), 20, 100); err != nil {
		t.Error(err)
	}

	status, err := client.Admin().Status(t.Context())
	if err != nil || len(status.Workers) == 0 {
		t.Fatalf("the cluster has the workers %+v, %v", status, err)
	}

	for _, w := range status.Workers {
		if w.Class != "mycustom" || w.Threads != 1 {
			t.Errorf("%+v is not as cluster.yaml says", w)
		}
	}
}
