package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/conformance/suite"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
)

func (a *app) programsCommand() *cobra.Command {
	var q operate.Query
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "programs [ADDRESS]",
		Short: "List the client programs that run on a scheduler's workers",
		Long: "List the client programs that workers have requested, and the clients and workers using them.\n" +
			"A program is not listed if every worker is already an instance of it. Python environments that\n" +
			"clients have sent are listed with a platform such as python3.13/code.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && !operate.IsCluster(args[0]) {
				return unknownCommand(cmd, args[0])
			}
			return q.Arguments(0, 0, "")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return q.Run(cmd.Context(), args, func(ctx context.Context, admin gdask.Admin, _ []string) error {
				list, err := admin.Programs(ctx)
				if err != nil {
					return err
				}

				if asJSON {
					return operate.WriteJSON(a.out, list)
				}
				return a.printPrograms(list)
			})
		},
	}

	q.AddTo(a.operator(), cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print full program details as JSON")
	cmd.AddCommand(a.programRemoveCommand(), a.programTestCommand())
	return cmd
}

func (a *app) printPrograms(list []gdask.ProgramInfo) error {
	if len(list) == 0 {
		_, err := fmt.Fprintln(a.out, "no programs: workers have only run functions compiled into them")
		return err
	}

	rows := [][]string{{"NAME", "ID", "PLATFORMS", "SIZE", "SINCE", "CLIENTS", "WORKERS"}}
	for _, p := range list {
		rows = append(rows, []string{
			p.Name, fmt.Sprintf("%.12s", p.ID), strings.Join(p.Platforms, ","), units.FormatBytes(p.Size),
			p.Since.Local().Format(time.DateTime), fmt.Sprint(len(p.Clients)), fmt.Sprint(len(p.Workers)),
		})
	}

	_, err := io.WriteString(a.out, operate.Table(rows))
	return err
}

func (a *app) programRemoveCommand() *cobra.Command {
	var q operate.Query
	cmd := &cobra.Command{
		Use:   "remove [ADDRESS] PROGRAM...",
		Short: "Remove programs from a scheduler",
		Long: "Remove programs by ID, ID prefix or name. Workers already running them are not affected.\n" +
			"Clients that are allowed to send programs can upload them again.",
		Args: q.Arguments(1, 100, "program names or IDs"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return q.Run(cmd.Context(), args, func(ctx context.Context, admin gdask.Admin, names []string) error {
				for _, name := range names {
					p, err := admin.RemoveProgram(ctx, name)
					if err != nil {
						return err
					}
					_, _ = textutil.SafeFprintf(a.out, "removed %s (%.12s)\n", p.Name, p.ID)
				}
				return nil
			})
		},
	}

	q.AddTo(a.operator(), cmd)
	return cmd
}

func (a *app) programTestCommand() *cobra.Command {
	var pattern string
	cmd := &cobra.Command{
		Use:   "test PATH [ARGUMENTS]",
		Short: "Check that workers can run a program's functions",
		Args:  arguments(1, math.MaxInt, "the path to an executable"),
		Long: "Start a program written in any language the same way a worker does, and check everything workers\n" +
			"rely on: connections, calls, values and shutdown. Most cases require the conformance suite's\n" +
			"functions; see ProgramHost in package sdk/conformance. Exits with code 1 if any case fails.",
		RunE: func(cmd *cobra.Command, args []string) error {
			only, err := regexp.Compile(pattern)
			if err != nil {
				return usagef("--run %q: %w", pattern, err)
			}

			path, err := exec.LookPath(args[0])
			if err != nil {
				return err
			}
			path, err = filepath.Abs(path)
			if err != nil {
				return err
			}

			p := suite.Program{Path: path, Args: args[1:], Env: a.environ}
			return a.runSuite(cmd.Context(), path, only, suite.ProgramHostNames(), func(r *testReport) {
				suite.ProgramHost(r, p)
			})
		},
	}

	cmd.Flags().SetInterspersed(false) // arguments after the path belong to the program
	addCaseFlag(cmd.Flags(), &pattern, "cancel")
	return cmd
}
