package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
)

// closeReserve is the part of --timeout reserved for the response after the workers' own
// timeout expires.
const closeReserve = 5 * time.Second

func (p *Program) retireCommand() *cobra.Command {
	var q Query
	cmd := q.command(p, &cobra.Command{
		Use: "retire [ADDRESS] WORKER...", Short: "End workers without losing their results",
		Long: "End workers, which are given by name, or by address after that of the scheduler. They finish their\n" +
			"tasks and hand their results to others first. A worker whose results no other one can take stays.\n" +
			"The cluster does not replace retired workers.",
	}, 1, 1000, "names of workers", func(ctx context.Context, a gdask.Admin, names []string) error {
		if err := checkWorkers(ctx, a, names); err != nil {
			return err
		}
		r, err := a.RetireWorkers(ctx, gdask.RetireOptions{Workers: names, Close: true, Timeout: q.workerTimeout()})
		if err != nil {
			return err
		}
		var text strings.Builder
		for _, address := range r.Retired {
			_, _ = fmt.Fprintf(&text, "retired %s\n", address)
		}
		err = q.print(struct {
			Retired []string          `json:"retired"`
			Kept    map[string]string `json:"kept"`
		}{append([]string{}, r.Retired...), r.Kept}, text.String())
		for _, address := range slices.Sorted(maps.Keys(r.Kept)) {
			err = errors.Join(err, fmt.Errorf("worker %s stays: %s", address, r.Kept[address]))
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
		known[w.Name], known[w.Address] = true, true
		list = append(list, w.Name)
	}
	for _, name := range names {
		if !known[name] && len(list) == 0 {
			return fmt.Errorf("no worker %q: the cluster has no workers", name)
		} else if !known[name] {
			return fmt.Errorf("no worker %q; there are %s", name, strings.Join(list[:min(len(list), 20)], ", "))
		}
	}
	return nil
}

func (p *Program) restartCommand() *cobra.Command {
	var q Query
	var noWait bool
	cmd := q.command(p, &cobra.Command{
		Use: "restart [ADDRESS] [WORKER...]", Short: "Restart all workers and forget all tasks, or restart some workers",
		Long: "Without names of workers, cancel all tasks of all clients, forget all results, and restart all\n" +
			"workers. With names, restart only these workers: others take over their tasks and results.",
	}, 0, 1000, "names of workers", func(ctx context.Context, a gdask.Admin, names []string) error {
		if err := checkWorkers(ctx, a, names); err != nil {
			return err
		}
		outcomes := map[string]gdask.RestartOutcome{}
		var err error
		if len(names) == 0 {
			err = a.Restart(ctx, gdask.RestartOptions{Timeout: q.workerTimeout(), NoWait: noWait})
		} else {
			outcomes, err = a.RestartWorkers(ctx, names, q.workerTimeout())
		}
		if outcomes != nil {
			err = errors.Join(err, q.print(struct {
				Outcomes map[string]gdask.RestartOutcome `json:"outcomes"` // keyed by the given names
			}{outcomes}, ""))
		}
		for _, name := range slices.Sorted(maps.Keys(outcomes)) {
			if outcomes[name] == gdask.RestartRemoved {
				err = errors.Join(err, fmt.Errorf("worker %s was closed and does not come back: nobody was there to start it again", name))
			}
		}
		return err
	})
	q.addJSON(cmd)
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return when the old workers have ended, without waiting for the new ones")
	cmd.ValidArgsFunction = q.complete(workerNames)
	return cmd
}
