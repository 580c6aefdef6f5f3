//go:build !linux

package main

import "github.com/spf13/cobra"

// systemCommands returns the commands that are specific to this operating system.
func (a *app) systemCommands() []*cobra.Command { return nil }
