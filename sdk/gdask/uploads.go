package gdask

import (
	"context"

	"github.com/gdask/gdask/sdk/status"
)

// Uploads lists the files and plugins that programs sent to the scheduler. After a restart,
// those of a session with no surviving worker, program or unfinished task are disabled.
func (a Admin) Uploads(ctx context.Context) ([]status.Upload, error) {
	var list []status.Upload
	err := a.c.callForJSON(ctx, "uploads", &list)
	return list, err
}

// EnableUploads applies disabled files and plugins, and returns the selected ones.
func (a Admin) EnableUploads(ctx context.Context, selection status.UploadSelection) ([]status.Upload, error) {
	return a.changeUploads(ctx, "uploads_enable", selection)
}

// RemoveUploads unregisters and deletes files and plugins, and returns them. Running
// workers keep the files that they already have.
func (a Admin) RemoveUploads(ctx context.Context, selection status.UploadSelection) ([]status.Upload, error) {
	return a.changeUploads(ctx, "uploads_remove", selection)
}

func (a Admin) changeUploads(ctx context.Context, op string, s status.UploadSelection) ([]status.Upload, error) {
	var list []status.Upload
	err := a.c.callForJSON(ctx, op, &list, "names", s.Names, "disabled", s.Disabled, "kind", s.Kind)
	return list, err
}
