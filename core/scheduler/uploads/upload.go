package uploads

import (
	"bytes"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// Role says where a plugin runs.
type Role string

// The roles, as they appear in the names of operations.
const (
	Nanny     Role = "nanny"
	Worker    Role = "worker"
	Scheduler Role = "scheduler"
)

// ID identifies a plugin.
type ID struct {
	Role Role
	Go   bool
	Name string

	// Environment is the ID of the environment that a Python worker plugin belongs to. It is empty
	// for the workers' own.
	Environment string
}

// Upload is a registered plugin. Files are plugins too: a worker plugin and, in Python, a
// scheduler plugin with the same name.
type Upload struct {
	ID
	Plugin  record.Plugin // for a worker or nanny
	Request record.Value  // for the scheduler: the request that registered it

	state record.Upload
}

// ForScheduler returns the scheduler plugin that a request registers.
func ForScheduler(name string, request record.Value) *Upload {
	_, isGo := request.Opaque().Field(hook.PluginField)
	return &Upload{ID: ID{Role: Scheduler, Go: isGo, Name: name}, Request: request}
}

func (id ID) language() string {
	if id.Go {
		return "go"
	}
	return "python"
}

// key returns the key in record.Uploads. Go and Python scheduler plugins share their names.
func (id ID) key() string {
	key := string(id.Role) + "-plugin/" + id.Name
	if id.Role == Scheduler {
		return key
	}
	if id.Environment != "" {
		return "python-environment-plugin/" + id.entry()
	}
	return id.language() + "-" + key
}

// entry returns the key in the plugin's table.
func (id ID) entry() string {
	if id.Environment != "" {
		return id.Environment + "/" + id.Name
	}
	return id.Name
}

// table returns the table of a worker or nanny plugin.
func (id ID) table() record.Table[record.Plugin] {
	switch {
	case id.Role == Nanny && id.Go:
		return record.GoNannyPlugins
	case id.Role == Nanny:
		return record.PythonNannyPlugins
	case id.Go:
		return record.GoWorkerPlugins
	case id.Environment != "":
		return record.PythonEnvironmentPlugins
	}
	return record.PythonWorkerPlugins
}

// PythonProgram returns the Python that a worker or nanny plugin in Python needs.
func (u *Upload) PythonProgram() wire.PythonProgram {
	return wire.PythonProgram{Version: u.Plugin.Python, Environment: u.Environment}
}

func (u *Upload) disabled() bool { return u.state.DisabledIn != 0 }

// IsPythonSchedulerPlugin reports whether u may observe events in the scheduler's Python process.
func (u *Upload) IsPythonSchedulerPlugin() bool {
	return u.Role == Scheduler && !u.Go && u.File() == ""
}

func (u *Upload) kind() string {
	if u.File() != "" {
		return "file"
	}
	return string(u.Role) + "-plugin"
}

// File returns the base name of an uploaded file, or "" for any other plugin.
func (u *Upload) File() string {
	switch {
	case u.Go:
		name, isFile := strings.CutPrefix(u.Name, "upload-file-")
		if isFile && u.Role == Worker {
			return name
		}
		return ""
	case u.Role == Scheduler:
		plugin, _ := u.Request.Opaque().Field("plugin")
		return PythonFile(u.Name, plugin.Raw)
	}
	return PythonFile(u.Name, u.Plugin.Plugin)
}

// uuidSuffix matches what Client.upload_file appends to a path to name its plugins.
var uuidSuffix = lazyregexp.New(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// pickleHead is the number of bytes within which a pickled object names its class.
const pickleHead = 80

// PythonFile returns the base name of the file if a plugin comes from Client.upload_file,
// and otherwise "". plugin is a pickle, encoded as msgpack.
func PythonFile(name string, plugin []byte) string {
	pickled, _, err := msgp.ReadBytesZC(plugin)
	if err != nil {
		return ""
	}

	head := pickled[:min(len(pickled), pickleHead)]
	isFile := bytes.Contains(head, []byte("distributed.diagnostics.plugin")) && bytes.Contains(head, []byte("UploadFile"))
	if !isFile || !uuidSuffix().MatchString(name) {
		return ""
	}

	path := uuidSuffix().ReplaceAllString(name, "")
	return path[strings.LastIndexAny(path, `/\`)+1:] // the client may run on Windows
}
