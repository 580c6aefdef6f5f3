// Package gdaskplugin embeds the source of the Python package gdask_plugin, the code
// shared by plugins written in Python.
package gdaskplugin

import "embed"

// Name is the name of the Python package.
const Name = "gdask_plugin"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS
