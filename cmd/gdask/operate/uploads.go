package operate

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/status"
)

func (p *Program) uploadsCommand() *cobra.Command {
	var q Query
	cmd := q.command(p, &cobra.Command{
		Use:   "uploads [ADDRESS]",
		Short: "List the files and plugins that programs sent to a scheduler",
		Long: "List the files that programs uploaded, and the worker, nanny and scheduler plugins that they\n" +
			"registered. If no worker, program or unfinished task survives a scheduler restart, these stay\n" +
			"stored but are disabled. For plugin executables, see `gdask plugin`.",
		Example: "  gdask uploads\n  gdask uploads enable rates.py\n  gdask uploads remove --disabled",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		list, err := a.Uploads(ctx)
		if err != nil {
			return err
		}
		return q.print(list, uploadTable(list, "no uploaded files or plugins\n"))
	})
	q.addJSON(cmd)

	enable := &cobra.Command{
		Use:   "enable [ADDRESS] [NAME...]",
		Short: "Apply disabled files and plugins",
		Long:  "Apply disabled files and plugins, by name or file name, to the scheduler and to current and future workers.",
	}
	remove := &cobra.Command{
		Use:   "remove [ADDRESS] [NAME...]",
		Short: "Remove active or disabled files and plugins",
		Long: "Unregister files and plugins, by name or file name, and delete them from the journal. Running workers\n" +
			"keep the files and modules that they already have until `gdask restart`.",
	}
	cmd.AddCommand(p.changeUploadsCommand(enable, gdask.Admin.EnableUploads),
		p.changeUploadsCommand(remove, gdask.Admin.RemoveUploads))
	return cmd
}

type uploadChange func(gdask.Admin, context.Context, status.UploadSelection) ([]status.Upload, error)

func (p *Program) changeUploadsCommand(cmd *cobra.Command, change uploadChange) *cobra.Command {
	var q Query
	var selection status.UploadSelection
	q.command(p, cmd, 0, math.MaxInt, "names", func(ctx context.Context, a gdask.Admin, names []string) error {
		if len(names) == 0 && !selection.Disabled {
			return usagef("%s requires names or --disabled; list the names with `gdask uploads`", cmd.CommandPath())
		}

		selection.Names = names
		list, err := change(a, ctx, selection)
		if err != nil {
			return err
		}

		text := uploadTable(list, "no disabled files or plugins\n")
		if slices.ContainsFunc(list, func(u status.Upload) bool { return u.File != "" && u.State == "removed" }) {
			text += "\nWorkers that already have a removed file keep it until `gdask restart`.\n"
		}
		return q.print(list, text)
	})

	q.addJSON(cmd)
	cmd.Flags().BoolVar(&selection.Disabled, "disabled", false, "select all disabled files and plugins")
	cmd.Flags().StringVar(&selection.Kind, "kind", "",
		"select only this `kind`: file, worker-plugin, nanny-plugin or scheduler-plugin")
	return cmd
}

func uploadTable(list []status.Upload, ifEmpty string) string {
	if len(list) == 0 {
		return ifEmpty
	}

	rows := [][]string{{"KIND", "LANGUAGE", "STATE", "AGE", "FILE", "NAME"}}
	for _, u := range list {
		if u.Environment != "" {
			u.Language += fmt.Sprintf(" (environment %.12s)", u.Environment)
		}
		rows = append(rows, []string{u.Kind, u.Language, u.State, since(u.AgeSeconds), cmp.Or(u.File, "-"), u.Name})
	}
	return Table(rows)
}
