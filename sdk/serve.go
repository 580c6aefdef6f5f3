package sdk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/pluginprocess"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/internal/attach"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// Serve runs a plugin and is typically the only call in its main function. It serves p
// until the parent process requests shutdown or exits, or until SIGTERM is received, and
// then exits the process. It never returns.
//
// The exit code is 0 after a clean shutdown, 1 after a failure, and 2 if the program was
// run directly or started as a different kind of plugin.
//
// With the argument "describe", the program prints its [Description] as JSON. With
// "debug", it prints a gdask command that uses this process and waits for gdask to
// connect, which lets you run the plugin under a debugger.
func Serve(p Plugin) {
	code, err := Main(p, os.Args[1:])
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, textutil.EscapeError(err))
	}
	os.Exit(code) //nolint:forbidigo // Serve acts as main; this is the SDK's only exit
}

// Main is like [Serve], but returns instead of exiting. It returns the exit code and any
// error to print to stderr.
func Main(p Plugin, args []string) (code int, err error) {
	description, service, err := newService(p)
	if err != nil {
		return 1, err
	}

	_, _, child := ChildRequested()
	switch {
	case child:
		// Ignore the arguments, which are the parent's.
	case len(args) == 1 && args[0] == "describe":
		return exitCode(printDescription(os.Stdout, description))
	case len(args) == 1 && args[0] == "debug":
		create := func() (*pluginprocess.Service, error) {
			_, service, err := newService(p)
			return service, err
		}
		return exitCode(attach.Serve(os.Stdout, create))
	}

	switch kind := os.Getenv(pluginhandshake.CookieEnv); kind {
	case p.Kind():
		if socket := os.Getenv(attach.SocketEnv); socket != "" {
			return exitCode(attach.Forward(socket, service))
		}
		return exitCode(pluginprocess.Serve(*service))
	case "":
		return 2, errStartedManually(p)
	default:
		return 2, fmt.Errorf("plugin %s is a %s plugin, but gdask started it as a %s plugin; "+
			"list it under plugins.%s in the configuration", p.Name(), p.Kind(), kind, p.Kind())
	}
}

// ChildRequested reports whether this program re-executed itself to serve a class that it
// defines, and if so, which one. Such a program should call it first in main and then
// call [Serve] with the matching class. Main in package core/cluster does this
// automatically.
func ChildRequested() (kind, name string, ok bool) {
	kind = os.Getenv(pluginhandshake.CookieEnv)
	name = os.Getenv(pluginhandshake.NameEnv)
	return kind, name, kind != "" && name != ""
}

func exitCode(err error) (int, error) {
	if err != nil {
		return 1, err
	}
	return 0, nil
}

func printDescription(out io.Writer, d Description) error {
	enc := json.NewEncoder(out)
	enc.SetIndent("", "  ")
	return enc.Encode(d)
}

// errStartedManually returns the explanation shown to a user who runs the plugin directly.
func errStartedManually(p Plugin) error {
	exe := filepath.Base(os.Args[0])
	return errors.New(exe + " is a gdask " + p.Kind() + " plugin and is started by gdask, not by hand.\n" +
		"Install it in a plugin directory as " + pluginhandshake.BinaryName(p.Kind(), p.Name()) +
		", or run '" + exe + " describe' for details. To run it under a debugger, pass the argument 'debug'.")
}
