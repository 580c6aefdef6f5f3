//go:build !unix

package commplugin

import (
	"context"
	"errors"
)

// killServer always fails. Sharing a comm plugin is unsupported on this platform, which
// package pluginsocket reports to users.
func killServer(context.Context, string) error { return errors.ErrUnsupported }

func stopServer(context.Context, string) error { return errors.ErrUnsupported }
