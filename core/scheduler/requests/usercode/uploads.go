package usercode

import (
	"bytes"
	"context"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/wire"
)

// pluginDeferrer is a request.PythonProcess that can keep a plugin until something else
// starts the process.
type pluginDeferrer interface {
	DeferPlugin(ctx context.Context, name string, m wire.Msg) error
}

// uploadName matches the plugin names that Client.upload_file generates: a path and a UUID.
var uploadName = lazyregexp.New(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// pickleHead is the number of bytes within which a pickled object names its class.
const pickleHead = 80

// isUpload reports whether c registers the scheduler's half of Client.upload_file. That
// plugin only makes a module importable, so it is no reason to start Python.
func isUpload(c *request.Call) bool {
	pickled, _, err := msgp.ReadBytesZC(c.Raw("plugin"))
	head := pickled[:min(len(pickled), pickleHead)]
	return err == nil && uploadName().MatchString(c.Text("name")) &&
		bytes.Contains(head, []byte("distributed.diagnostics.plugin")) && bytes.Contains(head, []byte("SchedulerUploadFile"))
}

// keepUpload keeps an uploaded file for the Python process, if there can ever be one.
func (u *Code) keepUpload(c *request.Call) error {
	defer c.EndWithCaller()()
	switch process := u.process.(type) {
	case nil:
		return nil
	case pluginDeferrer:
		return process.DeferPlugin(c.Ctx, c.Text("name"), c.Msg)
	default:
		return process.StartPlugin(c.Ctx, c.Text("name"), c.Msg)
	}
}
