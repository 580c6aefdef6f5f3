package gdask

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A Program is an executable whose functions can be called as tasks; see [FuncOf]. A
// worker that is not itself that program receives a copy and runs its functions in a
// subprocess.
type Program struct{ id func() (string, error) }

// ProgramFile returns the Program for the executable at path, such as another Go program
// that calls [Main]. The file is read when one of its functions is first submitted and
// must not change afterward.
func ProgramFile(path string) *Program {
	return &Program{sync.OnceValues(func() (string, error) { return program.ProvideFile(path) })}
}

// WorkerProgram refers to the workers' own executable, and thus to the functions built
// into their worker class.
var WorkerProgram = &Program{func() (string, error) { return "", nil }}

// ID returns the hex-encoded SHA-256 checksum of the executable.
func (p *Program) ID() (string, error) { return p.id() }

// FuncOf returns the function with the given name in another program. It can be a Python
// function (see [PythonProgram]), a function that another Go program registered with
// [Func], or one built into the worker class:
//
//	var render = gdask.FuncOf[[]byte](gdask.ProgramFile("bin/renderer"), "render")
//	var devices = gdask.FuncOf[[]string](gdask.WorkerProgram, "devices")
//
// The result is decoded as an R. The client accepts arguments of any type; the other
// program validates them and fails the task if they are invalid. Because the parameter
// types are unknown, [Function.Map] iterates over every slice argument.
func FuncOf[R any](p *Program, name string) *Function[R] {
	f := &Function[R]{name: name, program: p}
	f.fn, f.err = task.DeclareName(name, reflect.TypeFor[R]())
	if f.err != nil {
		registrationErrors.add(f.err)
	}
	return f
}

// thisProgram is the Program for functions registered with [Func]. If Main was not
// called, no other process can run them, so the ID is empty and only in-process workers
// can.
var thisProgram = &Program{func() (string, error) {
	if !mainStarted.Load() {
		return "", nil
	}
	return program.Self()
}}

// commonProgram returns the program shared by all tasks and clears it from each, so that
// the message carries it only once. It returns "" if the tasks use different programs.
func commonProgram(tasks []wire.TaskDef) string {
	if len(tasks) == 0 {
		return ""
	}

	common := tasks[0].Program
	for i := range tasks {
		if tasks[i].Program != common {
			return ""
		}
	}

	for i := range tasks {
		tasks[i].Program = ""
	}
	return common
}

// PythonOptions configures [PythonProgram]. The zero value uses the defaults.
type PythonOptions struct {
	// Files is the file system to read the program from, such as an embed.FS. It defaults
	// to the current directory.
	Files fs.FS

	// Include lists other paths in Files that the program needs: imported modules, data
	// files, and directories, which are included recursively. Workers receive the program
	// as a single file, so it must read data with a call such as
	// pkgutil.get_data(__name__, "rates.csv").
	//
	// With an embed.FS, also list these paths in the embed directive.
	Include []string

	// Interpreter is the path of the Python interpreter on the workers. It defaults to
	// the worker's GDASK_PYTHON environment variable, or to python3 on the worker's PATH.
	Interpreter string
}

// PythonProgram returns the Program for a Python source file, whose functions can then be
// called with [FuncOf]. The file need not import gdask, and the calling process does not
// need Python. Workers need a Python installation with the libraries that the file
// imports.
//
//	//go:embed analysis.py
//	var files embed.FS
//
//	var analysis = gdask.PythonProgram("analysis.py", gdask.PythonOptions{Files: files})
//	var median = gdask.FuncOf[float64](analysis, "median")
//
// A numeric slice is passed as a list, or as a numpy.ndarray if the parameter has that
// annotation; likewise, a slice of structs can be passed as a pandas.DataFrame. Structs
// and maps are passed as dicts. Functions can return numbers, strings, bytes, times,
// arrays, and lists and dicts of these. Objects of other types can only be passed to
// other Python functions.
//
// By default, every function whose name does not start with an underscore can be called.
// To export functions explicitly or to reschedule a task, import the gdask_program
// module, which is always available. It provides the function decorator, the Reschedule
// exception, and current_task, the equivalent of [CurrentTask].
//
// An exception is returned as a [*TaskError] that includes the traceback. errors.Is and
// errors.As also match errors registered with [RegisterError] or [RegisterErrorType]
// under the name of the exception's class or one of its base classes, such as
// "ValueError" or "analysis.NoData".
//
// A worker starts one Python process per thread, so that all cores are used. Cancellation
// and timeouts raise an exception in the function, which is delayed while the function is
// in a long-running library call. If that call also holds the GIL, the worker considers
// the process frozen and kills it after five minutes, or after about 20 seconds if it
// uses no CPU time. Most libraries release the GIL. Python functions cannot be actors and
// cannot submit tasks.
//
// If a function is still running shortly after its timeout, the worker kills its process.
//
// A time.Time is passed as a timezone-aware datetime, and a time.Duration as an int of
// nanoseconds. A [Table] is passed as a pyarrow.Table, or as a pandas.DataFrame if the
// parameter has that annotation. A struct's field names become dict keys, unless a field
// has a tag such as msgpack:"name". Go cannot read results that are sets, DataFrames or
// naive datetimes.
//
// What a function prints appears in the terminal, prefixed with the worker's name. Its log
// messages go to the worker's log.
func PythonProgram(file string, o PythonOptions) *Program {
	return &Program{sync.OnceValues(func() (string, error) {
		content, err := o.executable(file)
		if err != nil {
			return "", fmt.Errorf("gdask: Python program %s: %w", file, err)
		}
		return program.Provide(path.Base(file), content)
	})}
}

// executable bundles the program into the single file that workers run.
func (o *PythonOptions) executable(file string) ([]byte, error) {
	fsys := o.Files
	if fsys == nil {
		fsys = os.DirFS(".")
	}

	name, isPython := strings.CutSuffix(path.Base(file), ".py")
	if !isPython {
		return nil, fmt.Errorf("file name must end in .py")
	}

	source, err := fs.ReadFile(fsys, file)
	if err != nil {
		return nil, err
	}

	files := map[string][]byte{name + ".py": source}
	for _, root := range o.Include {
		err := fs.WalkDir(fsys, root, func(entryPath string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || path.Ext(entryPath) == ".pyc" {
				return err
			}
			files[entryPath], err = fs.ReadFile(fsys, entryPath)
			return err
		})
		if err != nil {
			return nil, err
		}
	}

	return gdaskprogram.Executable(o.Interpreter, name, files)
}

// ProgramInfo describes a program whose functions workers run in separate processes.
type ProgramInfo struct {
	ID        string    `json:"id"` // hex-encoded SHA-256 of the executable
	Name      string    `json:"name"`
	Platforms []string  `json:"platforms"` // such as "linux/amd64"; "any" for scripts
	Size      int64     `json:"size"`      // total size of its executables, in bytes
	Stored    bool      `json:"stored"`    // whether the scheduler has its own copy
	Since     time.Time `json:"since"`     // when the scheduler accepted it
	Clients   []string  `json:"clients"`   // IDs of connected clients that provide it
	Workers   []string  `json:"workers"`   // addresses of connected workers that received it
}

// Programs returns the client programs that workers have requested, newest first. A
// program is not listed if every worker already runs it as its own executable.
func (a Admin) Programs(ctx context.Context) ([]ProgramInfo, error) {
	var reply delivery.InfoList
	if err := a.c.callForBody(ctx, &reply, "programs"); err != nil {
		return nil, err
	}

	list := make([]ProgramInfo, len(reply.Programs))
	for i := range list {
		list[i] = newProgramInfo(&reply.Programs[i])
	}
	return list, nil
}

// RemoveProgram removes a program from the scheduler. The program is identified by its
// ID, a prefix of its ID, or its name. Workers that are already running it are
// unaffected, and any client that is allowed to send programs can send it again.
func (a Admin) RemoveProgram(ctx context.Context, name string) (ProgramInfo, error) {
	var reply delivery.Info
	err := a.c.callForBody(ctx, &reply, "program_remove", "program", name)
	return newProgramInfo(&reply), err
}

func newProgramInfo(info *delivery.Info) ProgramInfo {
	return ProgramInfo{
		ID:        info.ID,
		Name:      info.Name,
		Platforms: info.Platforms,
		Size:      info.Size,
		Stored:    info.Stored,
		Since:     time.UnixMilli(int64(info.Since * 1000)),
		Clients:   info.Clients,
		Workers:   info.Workers,
	}
}
