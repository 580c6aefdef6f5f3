package client

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

var wantedOp = new(delivery.Wanted).Op()

func (c *Client) newProgramSender() *delivery.Sender {
	s := &c.settings
	return &delivery.Sender{
		Client: c.id,
		Report: s.Report,
		Store:  program.StoreOptions{Directory: os.Getenv(program.DirectoryEnv)},
		Call: func(ctx context.Context, request wire.Msg, reply wire.Body) error {
			return c.pool.Call(ctx, c.dialled, request, reply)
		},
	}
}

// sendProgram responds in the background to the scheduler's request for a program. The
// caller must hold c.mu.
func (c *Client) sendProgram(m wire.Msg) error {
	body, err := wire.MapOf(m)
	wanted := new(delivery.Wanted)
	if err == nil {
		err = wire.DecodeBody(body, wanted)
	}
	if err != nil {
		return fmt.Errorf("invalid program request from the scheduler: %w", err)
	}

	if c.err == nil {
		c.background.Go(func() { c.programs.Answer(c.ctx, wanted.Program) })
	}
	return nil
}

// recordPrograms records the programs used by a graph's tasks. The caller must hold c.mu.
func (c *Client) recordPrograms(g *Graph) {
	c.recordProgram(g.Program)
	for i := range g.Tasks {
		if p := g.Tasks[i].Program; p != "" {
			c.recordProgram(p)
		}
	}
}

func (c *Client) recordProgram(id string) {
	if id != "" && !slices.Contains(c.usedPrograms, id) {
		c.usedPrograms = append(c.usedPrograms, id)
	}
}

// uploadDetachedPrograms uploads to the scheduler the programs of tasks that outlive this client,
// if any worker needs them.
func (c *Client) uploadDetachedPrograms(ctx context.Context) error {
	c.mu.Lock()
	programs := c.usedPrograms
	if !c.hasDetachedTasks || c.err != nil || !c.link.isGDask {
		programs = nil
	}
	c.mu.Unlock()

	for _, id := range programs {
		_, err := c.deliver(ctx, operations["program_offer"], func() (wire.Opaque, error) {
			return wire.Opaque{}, c.programs.Leave(ctx, id)
		})
		if err != nil {
			return fmt.Errorf("tasks that outlive this client may fail: %w", err)
		}
	}
	return nil
}

// UploadPluginProgram leaves a registered plugin's program with a scheduler that has a journal, for
// workers that join later. The plugin is running regardless, so a failure is only reported.
func (c *Client) UploadPluginProgram(ctx context.Context, id string) {
	if id == "" || c.epoch().IsZero() {
		return
	}

	if err := c.programs.Leave(ctx, id); err != nil {
		c.settings.Report("workers that join after this program exits may be unable to start its plugin: " + err.Error())
	}
}
