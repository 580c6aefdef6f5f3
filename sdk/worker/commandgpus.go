package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// undetectedGPUs is the number of indexes to choose from if nothing lists the devices. The lowest free ones are
// taken, so the resources that the host's workers declare are the real limit.
const undetectedGPUs = 1024

// quietGPUAttempts covers the moment in which another command releases its devices.
const quietGPUAttempts = 4

var gpuBackoff = retry.Policy{Initial: 10 * time.Millisecond, Max: 250 * time.Millisecond, Jitter: 0.5}

// assignGPUs restricts a command to its own devices, unless it needs none or the class has assigned them.
func (c *commands) assignGPUs(ctx context.Context, run *exec.Run, cmd *command.Command) (release func(), err error) {
	amount := run.Resource(gpus.Resource)
	assigned := func(name string) bool { return exec.AssignedFrom(ctx)[name] != "" }
	if amount <= 0 || slices.ContainsFunc(gpus.Variables, assigned) {
		return func() {}, nil
	}
	if item := run.Item(); item != nil && command.ParseSubmitter(item.Environment).Host == "" {
		return func() {}, nil // an earlier release submitted the batch, whose commands choose their own devices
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
	if variable == "" && len(devices) == 0 {
		devices = gpus.Indexes(undetectedGPUs)
	}
	if float64(len(devices)) < amount {
		return nil, fmt.Errorf("the task needs GPU=%v, but %s lists %d; make more devices visible, or lower --gpus",
			amount, cmp.Or(variable, "nvidia-smi"), len(devices))
	}

	reservation, err := c.awaitGPUs(ctx, run, devices, amount)
	if err != nil {
		return nil, fmt.Errorf("reserve GPUs: %w", err)
	}

	cmd.Environment = process.WithOverrides(cmd.Environment, gpus.Select(source, reservation.Devices))
	return reservation.Release, nil
}

// awaitGPUs reserves devices. It has to wait if device lists overlap, which the scheduler does not know.
func (c *commands) awaitGPUs(
	ctx context.Context, run *exec.Run, devices []string, amount float64,
) (*gpus.Reservation, error) {
	run.PauseTimeLimit()
	defer run.ResumeTimeLimit()

	for attempt := 0; ; attempt++ {
		reservation, err := gpus.Reserve(devices, amount)
		if !errors.Is(err, gpus.ErrBusy) {
			return reservation, err
		}

		if attempt == quietGPUAttempts {
			_, _ = fmt.Fprintf(Task{run}.Stderr(), "gdask: waiting for %v of the GPUs %s, which other tasks are using\n",
				amount, strings.Join(devices, ","))
		}
		if err := gpuBackoff.Wait(ctx, attempt); err != nil {
			return nil, err
		}
	}
}
