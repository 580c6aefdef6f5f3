package cobra

import (
	"fmt"
	"os"

	"github.com/spf13/pflag"
)

// The tests add this file to package cobra when they build gdask. This lets them list
// every flag, including hidden ones, regardless of how gdask's code is organized.

func listCommands(root *Command) {
	if os.Getenv("COBRA_LIST_COMMANDS") == "" {
		return
	}
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	listCommand(root)
	os.Exit(0)
}

func listCommand(c *Command) {
	path := c.CommandPath()
	fmt.Println(path + ": command")
	for _, alias := range c.Aliases {
		fmt.Println(c.Parent().CommandPath() + " " + alias + ": another name of " + path)
	}
	c.InitDefaultHelpFlag()
	c.InitDefaultVersionFlag()
	list := func(f *pflag.Flag) {
		fmt.Printf("%s --%s: %s, default %q", path, f.Name, f.Value.Type(), f.DefValue)
		if f.NoOptDefVal != "" {
			fmt.Printf(", alone %q", f.NoOptDefVal)
		}
		fmt.Println()
		if f.Shorthand != "" {
			fmt.Printf("%s -%s: --%s\n", path, f.Shorthand, f.Name)
		}
	}
	c.LocalFlags().VisitAll(list)
	c.InheritedFlags().VisitAll(list)
	for _, below := range c.Commands() {
		listCommand(below)
	}
}
