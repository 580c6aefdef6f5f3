package client

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// An actor can be in use long before the scheduler confirms its graph. Resending that graph
// to a scheduler that has lost it would replace the actor with a new one, and silently
// discard its state. An actor that was never reported is reachable only through the graphs
// that are resent with it, so they can start again together.

// unconfirmedActors has the actors of unconfirmed graphs, and whether each has been created.
// The futures cannot tell, because they may be released while tasks still use the actor.
type unconfirmedActors map[wire.Key]bool

func (a *unconfirmedActors) add(g *wire.UpdateGraph) {
	for i := range g.Tasks {
		if !g.Tasks[i].Actor {
			continue
		}

		if *a == nil {
			*a = unconfirmedActors{}
		}
		(*a)[g.Tasks[i].Key] = false
	}
}

func (a *unconfirmedActors) markCreated(k wire.Key) {
	if _, ok := (*a)[k]; ok {
		(*a)[k] = true
	}
}

// retain forgets the actors that none of the messages creates.
func (a *unconfirmedActors) retain(messages []wire.Msg) {
	before := *a
	if len(before) == 0 {
		return
	}

	*a = nil
	for _, m := range messages {
		if g, ok := m.(*wire.UpdateGraph); ok {
			a.add(g)
		}
	}
	a.inherit(before)
}

// inherit records which of the actors were already known to have been created.
func (a *unconfirmedActors) inherit(before unconfirmedActors) {
	for k := range *a {
		(*a)[k] = before[k]
	}
}

// markFinishedActors records the actors of a graph that existed before it was sent. The
// caller must hold c.mu.
func (c *Client) markFinishedActors(g *wire.UpdateGraph) {
	for i := range g.Tasks {
		if !g.Tasks[i].Actor {
			continue
		}

		if s := c.keys.table.Get(g.Tasks[i].Key); s != nil && s.status == Finished {
			c.link.outbox.actors.markCreated(s.key)
		}
	}
}

// withoutCreated returns the messages with the created actors removed from their graphs. The
// other tasks then use the existing actor, or are cancelled if the scheduler does not have it.
func withoutCreated(messages []wire.Msg, actors unconfirmedActors) []wire.Msg {
	if len(actors) == 0 {
		return messages
	}

	isCreated := func(k wire.Key) bool { return actors[k] }
	createsActor := func(t wire.TaskDef) bool { return actors[t.Key] }

	var result []wire.Msg
	for _, m := range messages {
		g, ok := m.(*wire.UpdateGraph)
		if !ok || !slices.ContainsFunc(g.Tasks, createsActor) {
			result = append(result, m)
			continue
		}

		rest := *g
		rest.Tasks = slices.DeleteFunc(slices.Clone(g.Tasks), createsActor)
		rest.Keys = slices.DeleteFunc(slices.Clone(g.Keys), isCreated)
		if len(rest.Keys) > 0 {
			result = append(result, &rest)
		}
	}
	return result
}
