package requests

import (
	"errors"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

// admissionKinds lists the operations that may add work or code, apart from those of batches, whose handlers ask
// themselves. TestAdmission_CoversEveryOperation has the others.
var admissionKinds = map[string]admission.RequestKind{
	"broadcast":                 admission.Run,
	"proxy":                     admission.Run,
	"run_function":              admission.RunOnScheduler,
	"feed":                      admission.RunOnScheduler,
	"workers_to_close":          admission.RunOnScheduler,
	"retire_workers":            admission.RunOnScheduler,
	"register_worker_plugin":    admission.RegisterPlugin,
	"register_nanny_plugin":     admission.RegisterPlugin,
	"register_scheduler_plugin": admission.RegisterPlugin,
	"uploads_enable":            admission.RegisterPlugin,
	"program_offer":             admission.Program,
	"scatter":                   admission.Scatter,
	"update_data":               admission.Scatter,
	"set_restrictions":          admission.Restrict,
}

// harmlessForwardedOps are the messages for workers and nannies that add nothing. An actor was admitted with its methods.
var harmlessForwardedOps = strings.Fields(`actor_attribute actor_execute call_stack dump_state echo get_data get_logs get_monitor_info
	get_story identity keys ping plugin-remove plugin_remove profile profile_metadata restart terminate versions`)

// forwardedKinds has the other messages for workers and nannies that do not count as a function to run.
var forwardedKinds = map[string]admission.RequestKind{
	"plugin-add": admission.RegisterPlugin, "plugin_add": admission.RegisterPlugin,
	"upload_file": admission.Upload, "update_data": admission.Scatter,
}

// admit returns an error unless a request adds nothing, or the admission plugins accept it.
func (s *Server) admit(c *request.Call, op string) error {
	if !c.Loop.Admitter().IsActive() || admissionKinds[op] == "" {
		return nil
	}

	r := &admission.Request{Kind: admissionKinds[op], Operation: op}
	switch op {
	case "broadcast", "proxy":
		fields, _ := message.SplitMap(c.Opaque("msg")) // the handler reports an invalid one
		r.Operation = message.Text(fields["op"])
		if slices.Contains(harmlessForwardedOps, r.Operation) {
			return nil
		}
		if kind, ok := forwardedKinds[r.Operation]; ok {
			r.Kind = kind
		}
	case "workers_to_close", "retire_workers":
		if !c.Has("key") { // a pickled function that groups the workers
			return nil
		}
	case "register_worker_plugin", "register_nanny_plugin", "register_scheduler_plugin":
		describePlugin(c, r)
	case "program_offer":
		return s.admitOffer(c, r)
	case "scatter":
		data := c.Opaque("data")
		count, _, _ := msgp.ReadMapHeaderBytes(data.Raw)
		r.Count = int(count)
		r.Bytes = sizeOf(data)
	case "update_data":
		return admitValues(c)
	}

	_, err := c.Admit(r)
	return err
}

// admitOffer asks about a new program. Clients repeat their offer whenever they connect, and make an empty one if they lack it.
func (s *Server) admitOffer(c *request.Call, r *admission.Request) error {
	var offer delivery.Offer
	body, err := wire.MapOf(c.Msg)
	if err == nil {
		err = wire.DecodeBody(body, &offer)
	}
	if err != nil || s.Programs.IsAccepted(offer.Program) || (len(offer.Executables) == 0 && offer.ManifestSize == 0) {
		return err
	}

	_, err = c.Admit(r)
	if _, isDecision := errors.AsType[*admission.Error](err); isDecision {
		s.Programs.Refuse(&offer, err)
	}
	return err
}

// describePlugin completes the request for a plugin, which is also how clients upload a file.
func describePlugin(c *request.Call, r *admission.Request) {
	u := &uploads.Upload{ID: uploads.ID{Role: uploads.Worker, Name: c.Text("name"), Go: c.Has(hook.PluginField)}}
	plugin := c.Opaque("plugin")
	if u.Go {
		plugin = c.Opaque(hook.PluginField)
	}
	u.Plugin.Plugin = plugin.Raw

	r.Name = u.Name
	r.Bytes = sizeOf(plugin)
	if file := u.File(); file != "" {
		r.Kind = admission.Upload
		r.Name = file
	}
}

// admitValues asks about values that a client has put on workers itself, where they wait for the scheduler's claim.
func admitValues(c *request.Call) error {
	e, err := loop.ReadUpdateData(&c.Fields, "")
	if err != nil {
		return err
	}

	_, err = c.Admit(loop.ScatterRequest(c.Operation, &e))
	if err != nil {
		c.Loop.AbandonValues(&e)
	}
	return err
}

func sizeOf(o wire.Opaque) int64 {
	size := len(o.Raw)
	for _, frame := range o.Frames {
		size += len(frame)
	}
	return int64(size)
}

// serveFeed serves a feed, unless its functions are not admitted.
func (s *Server) serveFeed(conn *request.Conn, m wire.Msg) {
	c := &request.Call{Scheduler: s.scheduler, Ctx: s.scheduler.Lifetime, Msg: m, Conn: conn}
	if err := s.admit(c, m.Op()); err != nil {
		_ = conn.SendValue(message.Failure(err)) // the connection is closed either way
		return
	}
	s.code.ServeFeed(conn, m)
}
