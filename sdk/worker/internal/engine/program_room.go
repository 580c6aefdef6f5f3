package engine

import (
	"encoding/json"
	"fmt"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
	"github.com/gdask/gdask/sdk/wire"
)

// checkRoom handles [delivery.CheckRoomOp].
func (w *Worker) checkRoom(request wire.Opaque) (refusal string, err error) {
	var layers []environment.Layer
	field, _ := request.Field("layers")
	if err := json.Unmarshal([]byte(field.Text()), &layers); err != nil {
		return "", fmt.Errorf("worker: %s: invalid layers: %w", delivery.CheckRoomOp, err)
	}

	store, err := program.OpenStore(w.settings.Programs)
	if err == nil {
		err = environment.CheckRoom(store, layers)
	}
	if err != nil {
		return err.Error(), nil //nolint:nilerr // the refusal is the response
	}
	return "", nil
}
