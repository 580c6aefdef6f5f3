//go:build unix

package suite

import (
	"context"
	"fmt"
	"net"
	"os"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// programHelper is the main function of a program host with the fault selected by mode.
func programHelper(mode string) {
	switch mode {
	case "never-connects":
		select {}
	case "no-main":
		fmt.Fprintln(os.Stderr, "hello from a program without gdask.Main")
		return
	case "handmade":
		if err := handmadeProgram(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		select {}
	}

	functions := Functions()
	switch mode {
	case "without-functions":
		functions = nil
	case "keeps-environment":
		functions[envName] = func(string) string { return "/some/socket" }
	case "swallows-errors":
		functions[failName] = func(string) error { return nil }
	case "deaf":
		functions[waitName] = func(context.Context) error { select {} }
	case "wrong-copies":
		functions[copyName] = func(b []byte) []byte { return append([]byte{255}, b[1:]...) }
	case "wrong-results":
		functions[echoName] = func(n int64) int64 { return n + 1 }
		functions[largeName] = func(int) []byte { return make([]byte, 1<<20) }
	}

	registry := task.NewRegistry()
	for name, f := range functions {
		if err := registry.Register(name, f); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}

	transports, err := comm.NewSet(comm.TCP())
	if err == nil {
		err = hosting.ServeProgram(context.Background(), registry, transports)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// handmadeProgram is a faulty implementation of the contract: its hello is incomplete,
// every run succeeds without a value, and it ignores requests, cancellations and the
// worker's exit.
func handmadeProgram() error {
	connect := func(hello *programhost.Hello) (*wire.Conn, error) {
		nc, err := net.Dial("unix", os.Getenv(programhost.SocketEnv))
		if err != nil {
			return nil, err
		}
		c := wire.NewPlainConn(nc, wire.Settings{})
		hello.Token = os.Getenv(programhost.TokenEnv)
		return c, c.SendValue(&programhost.ToWorker{Hello: hello})
	}

	hello := &programhost.Hello{Connection: programhost.ControlConnection, Version: 7, OldestVersion: 7}
	for name := range Functions() {
		hello.Functions = append(hello.Functions, programhost.Function{Name: name})
	}

	if _, err := connect(hello); err != nil {
		return err
	}

	work, err := connect(&programhost.Hello{Connection: programhost.WorkConnection})
	if err != nil {
		return err
	}

	for {
		var m programhost.ToHost
		if err := work.RecvValue(&m); err != nil {
			return err
		}

		response := &programhost.ToWorker{Values: make([]programhost.Value, len(m.Get))}
		for _, r := range m.Runs {
			response.Results = append(response.Results, programhost.Result{Run: r.ID})
		}

		if err := work.SendValue(response); err != nil {
			return err
		}
	}
}
