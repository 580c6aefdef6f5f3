package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/scaling"
)

// pluginLabels has the banner's label for each kind of plugin. None starts with "Worker", by
// which scripts find the workers' lines.
var pluginLabels = map[string]string{
	pluginhandshake.KindWorker:    "Class:",
	pluginhandshake.KindComm:      "Protocol:",
	pluginhandshake.KindCluster:   "Manager:",
	pluginhandshake.KindAdmission: "Admission:",
}

// banner prints the cluster's components and connection instructions.
func (a *app) banner(ctx context.Context, c *cluster.LocalCluster, journaled bool) {
	plugins := c.Plugins(ctx) // first, so that the banner appears in one piece

	_, _ = textutil.SafeFprintf(a.out, "%s\n\n  Scheduler at:  %s\n", c, c.SchedulerAddress())
	link, linkAdvice := a.printableLink(c.DashboardLink())
	if link != "" {
		_, _ = textutil.SafeFprintf(a.out, "  Dashboard at:  %s\n", link)
	}

	for _, p := range plugins {
		_, _ = textutil.SafeFprintf(a.out, "  %-14s %s (%s)\n", pluginLabels[p.Kind], strings.TrimSpace(p.Name+" "+p.Version), p.Source)
	}

	for _, w := range c.Workers() {
		_, _ = textutil.SafeFprintf(a.out, "  Worker %-7s %s (process %d)\n", w.Name+":", w.Address, w.Pid)
	}

	for _, p := range c.Pools() {
		queued := 0
		reason := ""
		for _, w := range p.Workers {
			if w.State == scaling.Queued {
				queued++
				reason = cmp.Or(reason, w.Reason)
			}
		}

		if queued > 0 {
			_, _ = textutil.SafeFprintf(a.out, "  Queued:        %d, waiting for %s to start them; see `gdask status`\n",
				queued, p.Manager)
		}
		if reason != "" {
			_, _ = textutil.SafeFprintf(a.out, "                 %s\n", reason)
		}
	}

	class := ""
	if pools := c.Pools(); len(pools) == 1 {
		class = pools[0].WorkerClass
	}

	effect := "close"
	if journaled {
		effect = "suspend the cluster, or run `gdask stop` to shut it down"
	}

	_, _ = fmt.Fprintf(a.out, "\nRun programs on this cluster %s\n%sInterrupt (Ctrl-C) to %s.\n",
		connectInstructions(c.Transports(), c.SchedulerAddress(), c.Security(), class, a.printsToTerminal()), linkAdvice, effect)
}
