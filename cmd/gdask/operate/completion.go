package operate

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// completeTimeout is how long shell completion waits for worker and pool names.
const completeTimeout = 2 * time.Second

// complete returns a completion function that offers names from the cluster. For the
// first argument it also offers cluster names.
func (q *Query) complete(names func(context.Context, gdask.Admin) ([]string, error)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) (found []string, _ cobra.ShellCompDirective) {
		q.others = true
		q.timeout = completeTimeout
		q.longRunning = false

		ctx := cmd.Context()
		if ctx == nil {
			ctx = context.Background()
		}

		// Without a cluster, there are no names to offer.
		_ = q.Run(ctx, args, func(ctx context.Context, a gdask.Admin, _ []string) (err error) {
			found, err = names(ctx, a)
			return err
		})

		if len(args) == 0 {
			found = append(found, clusterNames()...)
		}
		return completions(found, args), cobra.ShellCompDirectiveNoFileComp
	}
}

// completeCluster completes a command's only argument with cluster names.
func completeCluster(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return completions(clusterNames(), nil), cobra.ShellCompDirectiveNoFileComp
}

// completions removes the names that were already given, and those that would be printed
// with escapes, which the shell would insert literally.
func completions(names, args []string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return name == "" || textutil.EscapeLine(name) != name || slices.Contains(args, name)
	})
}

func clusterNames() (names []string) {
	for _, f := range schedulerfile.Published() {
		if f.Cluster != "" {
			names = append(names, f.Cluster)
		}
	}
	return names
}

func workerNames(ctx context.Context, a gdask.Admin) (names []string, err error) {
	workers, err := listWorkers(ctx, a)
	for _, w := range workers {
		names = append(names, w.Name)
	}
	return names, err
}

func poolNames(ctx context.Context, a gdask.Admin) (names []string, err error) {
	pools, err := a.Pools(ctx)
	for _, p := range pools {
		names = append(names, p.Name)
	}
	return names, err
}
