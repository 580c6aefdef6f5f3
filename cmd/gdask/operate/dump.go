package operate

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
)

func (p *Program) dumpCommand() *cobra.Command {
	var q Query
	var out string
	var o gdask.DumpOptions
	cmd := q.command(p, &cobra.Command{
		Use:   "dump [ADDRESS] -o FILE",
		Short: "Dump scheduler and worker state to a file",
		Long: "Write the state of the scheduler and its workers to a file in Dask's cluster dump format. The\n" +
			"default is FILE.msgpack.gz; select YAML or JSON with the file extension or with --format.",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		name, err := a.DumpClusterState(ctx, out, o)
		if err != nil {
			return err
		}
		return q.print(writtenFile{name}, name+"\n")
	})

	f := cmd.Flags()
	f.StringVarP(&out, "output", "o", "dask-cluster-dump", "output `file`")
	f.StringVar(&o.Format, "format", "",
		"output `format`: msgpack, yaml or json (default from the file extension, otherwise msgpack)")
	f.StringSliceVar(&o.Exclude, "exclude", []string{"run_spec"}, "task `fields` to omit")
	q.addJSON(cmd)
	return cmd
}
