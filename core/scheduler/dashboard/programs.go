package dashboard

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/status"
)

// programsPage is the template data for the page that lists clients and programs.
type programsPage struct {
	Clients      []state.ClientInfo
	Programs     []delivery.Info
	Environments []delivery.Info
	Loads        []status.Program
}

func (d *Dashboard) programsPage(ctx context.Context, _ pageRequest) (p page, err error) {
	var data programsPage
	list, err := d.requests.Programs(ctx)
	for _, info := range list {
		if info.Environment {
			data.Environments = append(data.Environments, info)
		} else {
			data.Programs = append(data.Programs, info)
		}
	}

	if err == nil {
		err = d.loop.Read(ctx, func() {
			data.Clients = d.clients()
			data.Loads = d.loop.Machine().ProgramLoads()
		})
	}
	return page{template: "programs", title: "Programs", data: data}, err
}

// clients returns the real client processes, excluding pseudo-clients such as queues. It
// must be called on the loop.
func (d *Dashboard) clients() []state.ClientInfo {
	return slices.DeleteFunc(d.loop.Machine().Clients(), func(c state.ClientInfo) bool {
		return d.loop.Session().Client(c.ID) == nil
	})
}

// programsJSON serves the list of programs as JSON.
func (d *Dashboard) programsJSON(ctx context.Context, _ *http.Request) (any, error) {
	list, err := d.requests.Programs(ctx)
	return delivery.InfoList{Programs: append([]delivery.Info{}, list...)}, err
}

// removeProgram expects a body of {"program": ID or name} and responds with the removed program.
func (d *Dashboard) removeProgram(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Program string `json:"program"`
	}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAPIBody)).Decode(&body); err != nil {
		writeJSON(w, http.StatusBadRequest,
			message.OrderedMap{{"Error", `expected {"program": ID or name}: ` + err.Error()}})
		return
	}

	removed, err := d.requests.RemoveProgram(body.Program)
	if err != nil {
		writeJSON(w, http.StatusNotFound, message.OrderedMap{{"Error", err.Error()}})
		return
	}
	writeJSON(w, http.StatusOK, removed)
}
