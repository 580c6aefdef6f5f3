// Package gdaskclient embeds the source of the Python package gdask, so that workers can give
// tasks its client whether or not it is installed.
package gdaskclient

import "embed"

// Name is the name of the Python package.
const Name = "gdask"

// Source holds the files of the Python package.
//
//go:embed *.py _adapter/*.py _clusters/*.py _code/*.py _fast/*.py _resume/*.py _session/*.py
var Source embed.FS
