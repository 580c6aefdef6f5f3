package worker

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// undetectedGPUs is the number of indexes to choose from if nothing lists the devices. The lowest free ones are
// taken, so the resources that the host's workers declare are the real limit.
const undetectedGPUs = 1024

// assignGPUs restricts a command to the devices that it needs. Only --gpus guarantees exclusive use.
// Otherwise, workers may declare more GPUs than they have in order to share them.
func (c *commands) assignGPUs(ctx context.Context, run *exec.Run, cmd *command.Command) (release func(), err error) {
	amount := run.Resource(gpus.Resource)
	exclusive := run.Item() != nil && run.Item().OwnGPUs
	if amount <= 0 || (!exclusive && choosesDevices(ctx, run)) {
		return func() {}, nil
	}

	// A command without a list may use any device, but the worker's list may be what its resource stands for.
	source := cmd.Environment
	if _, variable := gpus.Listed(source); variable == "" {
		own := process.WithDefaults(os.Environ(), c.environments.Defaults)
		if devices, _ := gpus.Listed(own); float64(len(devices)) >= max(amount, c.declaredGPUs) {
			source = own
		}
	}

	devices := gpus.Visible(source)
	_, variable := gpus.Listed(source)
	if exclusive && variable == "" && len(devices) == 0 {
		devices = gpus.Indexes(undetectedGPUs)
	}
	if exclusive && float64(len(devices)) < amount {
		return nil, fmt.Errorf("--gpus is %v, but %s lists %d; make more devices visible, or lower --gpus",
			amount, cmp.Or(variable, "nvidia-smi"), len(devices))
	}
	if len(devices) == 0 {
		return func() {}, nil
	}

	run.PauseTimeLimit()
	defer run.ResumeTimeLimit()

	// The devices can be busy if the lists of workers overlap, which the scheduler does not know.
	count := int(min(math.Ceil(amount), float64(len(devices))))
	reservation, err := gpus.Await(ctx, devices, count, exclusive, func() {
		_, _ = fmt.Fprintf(Task{run: run}.Stderr(), "gdask: waiting for %d of the GPUs %s, which other tasks are using\n",
			count, strings.Join(devices, ","))
	})
	if err != nil {
		return nil, fmt.Errorf("reserve GPUs: %w", err)
	}

	cmd.Environment = process.WithOverrides(cmd.Environment, gpus.Select(source, reservation.Devices))
	return reservation.Release, nil
}

// choosesDevices reports whether the class has assigned devices, or the batch is from a release that assigned none.
func choosesDevices(ctx context.Context, run *exec.Run) bool {
	isAssigned := func(name string) bool { return exec.AssignedFrom(ctx)[name] != "" }
	return slices.ContainsFunc(gpus.Variables, isAssigned) ||
		(run.Item() != nil && command.ParseSubmitter(run.Item().Environment).Host == "")
}
