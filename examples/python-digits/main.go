// Python-digits calls a Python library from Go, using all CPU cores. It searches for the
// scikit-learn hyperparameters that best classify handwritten digits, and then classifies
// a few samples.
//
// It requires Python with scikit-learn:
//
//	python3 -m pip install scikit-learn
//	go run .
//
// Set GDASK_PYTHON to use a different interpreter, such as one in a virtual environment.
package main

import (
	"cmp"
	"context"
	"embed"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

//go:embed digits.py
var files embed.FS

// Functions defined in digits.py. The file is sent to the workers automatically.
var (
	digits = gdask.PythonProgram("digits.py", gdask.PythonOptions{Files: files})
	judge  = gdask.FuncOf[verdict](digits, "judge")
	train  = gdask.FuncOf[any](digits, "train")
	read   = gdask.FuncOf[[]int](digits, "read")
)

// verdict is the result of judge.
type verdict struct {
	Right   float64 `msgpack:"right"`
	Seconds float64 `msgpack:"seconds"`
}

// settings holds a model's hyperparameters.
type settings struct{ penalty, gamma float64 }

func main() { cluster.Main(run) }

func run(ctx context.Context) error {
	client, err := gdask.NewClient(ctx) // starts a cluster unless GDASK_SCHEDULER_ADDRESS is set
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()

	best, err := search(ctx, client)
	if err != nil {
		return err
	}

	model := train.Submit(client, best.penalty, best.gamma) // the model stays on the worker
	predictions, err := read.Submit(client, model, images()).Result(ctx)
	if err != nil {
		return err
	}

	fmt.Println("\nPredictions for the digits below:", predictions)
	fmt.Println(drawings)
	return nil
}

// search runs a grid search and returns the most accurate settings.
func search(ctx context.Context, client *gdask.Client) (settings, error) {
	var candidates []settings
	var penalties, gammas []float64
	for _, penalty := range []float64{1, 10, 100} {
		for _, gamma := range []float64{1e-5, 1e-4, 1e-3, 2e-3} {
			candidates = append(candidates, settings{penalty, gamma})
			penalties = append(penalties, penalty)
			gammas = append(gammas, gamma)
		}
	}

	start := time.Now()
	verdicts, err := gdask.Gather(ctx, judge.Map(client, penalties, gammas))
	if err != nil {
		return settings{}, err
	}
	elapsed := time.Since(start)

	work := 0.0
	order := make([]int, len(candidates))
	for i := range candidates {
		order[i] = i
		work += verdicts[i].Seconds
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(verdicts[b].Right, verdicts[a].Right) })

	fmt.Println("penalty   gamma   accuracy")
	for _, i := range order[:5] {
		fmt.Printf("%7g %7g   %.1f%%\n", candidates[i].penalty, candidates[i].gamma, 100*verdicts[i].Right)
	}

	fmt.Printf("Evaluated %d models: %.1f s of task time, %.1f s elapsed\n", len(candidates), work, elapsed.Seconds())
	return candidates[order[0]], nil
}

// drawings holds 8x8-pixel digits, side by side.
const drawings = `
..+##+..  ...+#...  ..+##+..  ..+####.  ....##..
.+#++#+.  ..+##...  .+#++#+.  ..##+...  ...##...
.##..+#.  .++##...  .....##.  ..##+...  ..+#+...
.#+...#.  ...##...  ....+#+.  ..+###+.  .+#+.#+.
.#+...#.  ...##...  ...+#+..  .....+#.  .##..##.
.##..+#.  ...##...  ..+#+...  .....+#.  .+#####+
.+#+++#.  ...##...  .+##+++.  ..+++##.  ....+#+.
..+##+..  ..+##+..  .+#####.  ..+##+..  ....+#..`

// images returns each drawing as a row of 64 pixel values, from 0 (white) to 16 (black).
func images() [][]float64 {
	intensity := map[rune]float64{'+': 8, '#': 16}

	var all [][]float64
	for line := range strings.Lines(drawings) {
		for i, pixels := range strings.Fields(line) {
			if i == len(all) {
				all = append(all, nil)
			}
			for _, p := range pixels {
				all[i] = append(all[i], intensity[p])
			}
		}
	}
	return all
}
