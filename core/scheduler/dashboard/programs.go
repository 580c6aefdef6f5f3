package dashboard

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// programsPage is the data of the page about who uses the cluster.
type programsPage struct {
	Clients  []state.ClientInfo
	Programs []delivery.Info
}

func (d *Dashboard) programsPage(ctx context.Context, _ pageRequest) (p page, err error) {
	var data programsPage
	if data.Programs, err = d.requests.Programs(ctx); err == nil {
		err = d.loop.Read(ctx, func() { data.Clients = d.clients() })
	}
	return page{"programs", "Programs", data}, err
}

// clients returns those that are processes, and not queues or the like. It is called on the loop.
func (d *Dashboard) clients() []state.ClientInfo {
	return slices.DeleteFunc(d.loop.Machine.Clients(), func(c state.ClientInfo) bool { return d.loop.Clients[c.ID] == nil })
}

// programsJSON returns the list of programs for tools.
func (d *Dashboard) programsJSON(ctx context.Context, _ *http.Request) (any, error) {
	list, err := d.requests.Programs(ctx)
	return delivery.InfoList{Programs: append([]delivery.Info{}, list...)}, err
}

// removeProgram reads {"program": ID or name} and returns what it has removed.
func (d *Dashboard) removeProgram(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Program string `json:"program"`
	}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAPIBody)).Decode(&body); err != nil {
		writeJSON(w, http.StatusBadRequest, message.OrderedMap{{"Error", `give {"program": ID or name}: ` + err.Error()}})
		return
	}
	removed, err := d.requests.RemoveProgram(body.Program)
	if err != nil {
		writeJSON(w, http.StatusNotFound, message.OrderedMap{{"Error", err.Error()}})
		return
	}
	writeJSON(w, http.StatusOK, removed)
}
