//go:build unix && !linux

package pluginsocket

// keepAliveOf is a no-op, so connections use package net's keepalive defaults.
func keepAliveOf(int) (restore func(fd int)) { return func(int) {} }
