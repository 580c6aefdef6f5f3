package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// closeReserve is the part of --timeout reserved for the response after the workers' own
// timeout expires.
const closeReserve = 5 * time.Second

func (p *Program) retireCommand() *cobra.Command {
	var q Query
	cmd := q.command(p, &cobra.Command{
		Use:   "retire [ADDRESS] WORKER...",
		Short: "Shut down workers without losing their results",
		Long: "Shut down workers gracefully. They first finish their tasks and hand their results to other\n" +
			"workers. A worker keeps running if no other worker can take its results. The cluster does not\n" +
			"replace retired workers. Specify workers by name, or by address after the scheduler's address.\n" +
			"Tasks that outlast --timeout run again on another worker.",
	}, 1, math.MaxInt, "worker names", func(ctx context.Context, a gdask.Admin, names []string) error {
		if err := checkWorkers(ctx, a, names); err != nil {
			return err
		}

		r, err := a.RetireWorkers(ctx, gdask.RetireOptions{Workers: names, Close: true, Timeout: q.workerTimeout()})
		if err != nil {
			return err
		}

		var text strings.Builder
		for _, address := range r.Retired {
			_, _ = textutil.SafeFprintf(&text, "retired %s\n", address)
		}

		result := struct {
			Retired []string          `json:"retired"`
			Kept    map[string]string `json:"kept"`
		}{Retired: append([]string{}, r.Retired...), Kept: r.Kept}
		err = q.print(result, text.String())

		for _, address := range slices.Sorted(maps.Keys(r.Kept)) {
			err = errors.Join(err, fmt.Errorf("worker %s was not retired: %s", address, r.Kept[address]))
		}
		return err
	})

	q.addJSON(cmd)
	cmd.ValidArgsFunction = q.complete(workerNames)
	return cmd
}

// workerTimeout returns the part of --timeout that workers may use.
func (q *Query) workerTimeout() time.Duration { return max(q.timeout-closeReserve, q.timeout/2) }

// checkWorkers returns an error if any of the named workers does not exist.
func checkWorkers(ctx context.Context, a gdask.Admin, names []string) error {
	s, err := a.Status(ctx)
	if err != nil {
		return err
	}

	known := map[string]bool{}
	var list []string
	for _, w := range s.Workers {
		known[w.Name] = true
		known[w.Address] = true
		list = append(list, w.Name)
	}

	for _, name := range names {
		if known[name] {
			continue
		}
		if len(list) == 0 {
			return fmt.Errorf("unknown worker %q: the cluster has no workers", name)
		}
		return fmt.Errorf("unknown worker %q; available workers: %s", name, strings.Join(list[:min(len(list), 20)], ", "))
	}

	return nil
}
