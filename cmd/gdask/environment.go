package main

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/program/environment"
)

// environmentCommand is for the Python package. Users pass send= to its client instead.
func (a *app) environmentCommand() *cobra.Command {
	pack := &cobra.Command{
		Use:   "pack",
		Short: "Pack the Python environment that standard input describes into the program store",
		Long: "Pack the Python environment that standard input describes into the program store. The output has\n" +
			"one JSON object per line: progress reports, and then the environment's ID and manifest.",
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}

			spec := new(environment.Spec)
			if err := json.NewDecoder(os.Stdin).Decode(spec); err != nil {
				return fmt.Errorf("read the environment's description: %w", err)
			}

			out := json.NewEncoder(textutil.RawWriter(a.out))
			reported := time.Now()
			packed, err := environment.Pack(cmd.Context(), s.Options.Scheduler.Programs.Store, spec, func(done, total int64) {
				if time.Since(reported) > packReportInterval {
					reported = time.Now()
					_ = out.Encode(map[string]int64{"done": done, "total": total}) // the last line reports failures
				}
			})
			if err != nil {
				return err
			}
			return out.Encode(packed)
		},
	}

	cmd := &cobra.Command{Use: "environment", Short: "Prepare Python environments for sending", Hidden: true}
	cmd.AddCommand(pack)
	return cmd
}

const packReportInterval = 200 * time.Millisecond
