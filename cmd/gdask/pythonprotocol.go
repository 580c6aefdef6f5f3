package main

import (
	"encoding/json"
	"errors"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// pythonProtocolReply tells a Python program how to use a comm plugin.
type pythonProtocolReply struct {
	Socket               string `json:"socket"`
	AllowUnauthenticated bool   `json:"allow_unauthenticated"`
}

// pythonProtocolCommand finds, verifies and supervises a comm plugin for a Python program, as a Go
// program does for itself; see sdk/python/gdask/protocolprocess.py.
func (a *app) pythonProtocolCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "python-protocol NAME",
		Short:  "Keep a comm plugin running for the Python program that started this command",
		Hidden: true,
		Args:   arguments(1, 1, "the name of a comm plugin"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, stop, err := service.CancelOnParentExit(cmd.Context())
			if err != nil {
				return err
			}
			defer stop()

			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}

			classes, err := a.newWorkerClasses(s)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, closeWithTimeout(ctx, classes.Close)) }()

			socket, err := classes.CommPlugins().Start(ctx, args[0])
			if err != nil {
				return err
			}

			reply := pythonProtocolReply{Socket: socket, AllowUnauthenticated: s.Options.Security.AllowUnauthenticated}
			if err := json.NewEncoder(textutil.RawWriter(a.out)).Encode(reply); err != nil {
				return err
			}

			<-ctx.Done()
			return nil
		},
	}
}
