package usercode

import (
	"context"

	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/wire"
)

// pluginDeferrer is a request.PythonProcess that can keep a plugin until something else
// starts the process.
type pluginDeferrer interface {
	DeferPlugin(ctx context.Context, name string, m wire.Msg) error
}

// isUpload reports whether c registers the scheduler's half of Client.upload_file. That
// plugin only makes a module importable, so it is no reason to start Python.
func isUpload(c *request.Call) bool {
	return uploads.PythonFile(c.Text("name"), c.Raw("plugin")) != ""
}

// storeUpload keeps an uploaded file for the Python process, if there can ever be one.
func (u *Code) storeUpload(c *request.Call) error {
	defer c.CancelOnDisconnect()()

	switch process := u.process.(type) {
	case nil:
		return nil
	case pluginDeferrer:
		return process.DeferPlugin(c.Ctx, c.Text("name"), c.Msg)
	default:
		return process.StartPlugin(c.Ctx, c.Text("name"), c.Msg)
	}
}
