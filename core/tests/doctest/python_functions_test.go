//go:build manual

// These tests require GDASK_PYTHON to point to a Python with pandas. Run them with "make
// manual".

package doctest_test

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
)

var shop = gdask.PythonProgram("shop.py", gdask.PythonOptions{
	Files:   os.DirFS("testdata"),
	Include: []string{"rates.csv"},
})

var (
	revenue = gdask.FuncOf[map[string]float64](shop, "revenue")
	changes = gdask.FuncOf[[]float64](shop, "changes")
	rate    = gdask.FuncOf[float64](shop, "rate")
	buy     = gdask.FuncOf[any](shop, "buy")
)

type order struct {
	Country string
	Price   float64
	Pieces  int
}

func TestPythonFunctions_StructsToDataFrame(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	orders := []order{{"fr", 1.5, 2}, {"de", 10, 1}, {"fr", 1, 1}}
	byCountry, err := revenue.Submit(client, orders).Result(ctx) // map[de:10 fr:4]
	if err != nil || !maps.Equal(byCountry, map[string]float64{"de": 10, "fr": 4}) {
		t.Errorf("got %v, %v", byCountry, err)
	}

	steps, err := changes.Submit(client, []float64{1, 2, 3, 7}).Result(ctx) // [1 1 4]
	if err != nil || !slices.Equal(steps, []float64{1, 1, 4}) {
		t.Errorf("got %v, %v", steps, err)
	}
}

func TestPythonFunctions_ProgramFiles(t *testing.T) {
	if r, err := rate.Submit(connectToTwoWorkers(t), "us").Result(t.Context()); err != nil || r != 0.9 {
		t.Errorf("got %v, %v", r, err)
	}
}

// SoldOut corresponds to the SoldOut exception in shop.py.
type SoldOut struct {
	Article string `msgpack:"article"`
}

func (e *SoldOut) Error() string { return e.Article + " is sold out" }

func init() { gdask.RegisterErrorType[*SoldOut]("shop.SoldOut") }

func TestPythonFunctions_Exceptions(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	_, err := buy.Submit(client, "bolts").Result(ctx)
	var soldOut *SoldOut
	if !errors.As(err, &soldOut) || soldOut.Article != "bolts" {
		t.Errorf("no SoldOut in %v", err)
	}

	var failed *gdask.TaskError
	if !errors.As(err, &failed) || !strings.Contains(failed.Stack, `File "shop.py", line`) {
		t.Errorf("no traceback in %v", err)
	}
}
