package gdask

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/hook"
)

// maxUpload is the maximum file size for UploadFile, in bytes.
const maxUpload = 256 << 20

// uploadPlugin writes a file to the worker's local directory.
var uploadPlugin = Func[WorkerPlugin]("gdask.upload-file", func(name string, data []byte) WorkerPlugin {
	return &uploadedFile{name: name, data: data}
})

// UploadFile sends a file of up to 256 MiB to all current and future workers. Before
// running another task, each worker stores it under its base name in the worker's local
// directory, replacing any existing file. Tasks can find that directory through
// [CurrentWorker]. Only Go workers accept uploads.
func (a Admin) UploadFile(ctx context.Context, path string) error {
	info, err := os.Stat(path)
	if err == nil && info.Size() > maxUpload {
		err = fmt.Errorf("%s is %d bytes, over the limit of %d; store it where all workers can read it",
			path, info.Size(), maxUpload)
	}
	if err != nil {
		return fmt.Errorf("gdask: upload file: %w", err)
	}

	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("gdask: upload file: %w", err)
	}

	name := filepath.Base(path)
	return a.RegisterWorkerPlugin(ctx, uploadPlugin, PluginOptions{Name: "upload-file-" + name}, name, data)
}

// uploadedFile is the plugin that UploadFile registers for each file.
type uploadedFile struct {
	name string
	data []byte
}

// Setup writes the file atomically.
func (f *uploadedFile) Setup(_ context.Context, w hook.Worker) error {
	if f.name != filepath.Base(f.name) || !filepath.IsLocal(f.name) || f.name == "." {
		return fmt.Errorf("invalid file name %q: must name a file directly in the worker's directory", f.name)
	}

	path := filepath.Join(w.LocalDirectory(), f.name)
	if err := fsutil.WriteAtomic(path, fsutil.WriteOptions{}, fsutil.Content(f.data)); err != nil {
		return err
	}

	f.data = nil // free the memory
	return nil
}

// Teardown leaves the file in place, since tasks may still be reading it. The worker
// removes its whole directory on exit.
func (f *uploadedFile) Teardown(context.Context, hook.Worker) error { return nil }
