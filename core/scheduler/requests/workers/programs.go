package workers

import (
	"context"
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/programs"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

// programCluster implements programs.Cluster.
type programCluster struct{ s *request.Scheduler }

// BroadcastToClients implements programs.Cluster.
func (p programCluster) BroadcastToClients(ctx context.Context, m *delivery.Wanted) (ids []string, err error) {
	err = p.s.NewCall(ctx).Change(func(l *loop.Loop) {
		ids = l.Session().BroadcastToClients(func() wire.Msg { return &delivery.Wanted{Program: m.Program} })
	})
	return ids, err
}

// WorkerPlatforms implements programs.Cluster.
func (p programCluster) WorkerPlatforms(
	ctx context.Context, program string,
) (platforms []string, connected int, err error) {
	err = p.s.NewCall(ctx).Read(func(l *loop.Loop) {
		connected = l.Session().NumWorkers()
		for w := range l.Session().Workers() {
			if r := w.Registration; r.Program != program && !slices.Contains(platforms, r.Platform) {
				platforms = append(platforms, r.Platform)
			}
		}
	})
	return platforms, connected, err
}

// UsePlatforms implements programs.Cluster.
func (p programCluster) UsePlatforms(ctx context.Context, program string, platforms []string) (possible bool, err error) {
	err = p.s.NewCall(ctx).Change(func(l *loop.Loop) {
		for w := range l.Session().Workers() {
			possible = possible || (w.Duty() == state.Running && slices.Contains(platforms, w.Registration.Platform))
		}
		if possible {
			l.Apply(state.ProgramPlatforms{Program: program, Platforms: platforms})
		}
	})
	return possible, err
}

// Record implements programs.Cluster.
func (p programCluster) Record(r record.Record) {
	p.s.Loop.Post(func() { p.s.Loop.Session().Record(r) })
}

// Address implements programs.Cluster.
func (p programCluster) Address() string { return p.s.Address() }

func (w *Workers) programHandlers() request.Handlers {
	return request.Handlers{
		"program_find": typed(func(c *request.Call, m *delivery.Find) (any, error) {
			if m.Class != "" {
				return w.findPlugin(c, m), nil
			}
			defer c.CancelOnDisconnect()()
			return w.Programs.Find(c.Ctx, m)
		}),
		"program_read": typed(func(_ *request.Call, m *delivery.Read) (any, error) { return w.Programs.Read(m) }),
		"program_have": typed(func(_ *request.Call, m *delivery.Have) (any, error) {
			w.Programs.Have(m)
			return nil, nil
		}),
		"program_offer": typed(func(c *request.Call, m *delivery.Offer) (any, error) {
			c.AwaitSync = true
			return w.Programs.Offer(c.Ctx, c.Conn.Owner.Host, m)
		}),
		"program_upload": typed(func(c *request.Call, m *delivery.Upload) (any, error) {
			return w.Programs.Upload(c.Ctx, m)
		}),
		"program_remove": w.removeProgram,
		"programs":       w.listPrograms,
	}
}

// PluginSource is implemented by pools whose jobs fetch their worker plugin from the scheduler.
type PluginSource interface {
	// FindPlugin answers a job's request, or returns nil if no pool has jobs of that
	// class. read is nil unless the file can be sent.
	FindPlugin(m *delivery.Find) (plugin *delivery.Plugin, read programs.Reader)
}

// findPlugin tells a job which file to run for its worker class.
func (w *Workers) findPlugin(c *request.Call, m *delivery.Find) *delivery.FindReply {
	source, ok := c.Pools().(PluginSource)
	if !ok {
		return &delivery.FindReply{}
	}

	plugin, read := source.FindPlugin(m)
	if read != nil {
		w.Programs.AddPlugin(plugin.Executable.ID, read)
	}
	return &delivery.FindReply{Plugin: plugin}
}

// typed returns a handler that decodes the whole request into a Go struct.
func typed[M any, P interface {
	*M
	wire.Body
}](handle func(*request.Call, P) (any, error)) request.Handler {
	return func(c *request.Call) (any, error) {
		m := P(new(M))
		whole, err := wire.MapOf(c.Msg)
		if err != nil {
			return nil, err
		}
		if err := wire.DecodeBody(whole, m); err != nil {
			return nil, err
		}
		return handle(c, m)
	}
}

// listPrograms returns the programs that the scheduler has accepted.
func (w *Workers) listPrograms(c *request.Call) (any, error) {
	list, err := w.ListPrograms(c)
	return &delivery.InfoList{Programs: list}, err
}

// ListPrograms returns the accepted programs, listing only clients and workers that are
// still connected.
func (w *Workers) ListPrograms(c *request.Call) ([]delivery.Info, error) {
	list := w.Programs.List()
	err := c.Read(func(l *loop.Loop) {
		for i := range list {
			list[i].Clients = slices.DeleteFunc(list[i].Clients, func(id string) bool {
				return l.Session().Client(id) == nil
			})
			list[i].Workers = slices.DeleteFunc(list[i].Workers, func(address string) bool {
				return l.Session().Worker(address) == nil
			})
		}
	})
	return list, err
}

// removeProgram removes and returns the program named in the program field.
func (w *Workers) removeProgram(c *request.Call) (any, error) {
	c.AwaitSync = true
	removed, err := w.Programs.Remove(c.Text("program"))
	return &removed, err
}
