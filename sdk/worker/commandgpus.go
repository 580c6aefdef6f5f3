package worker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// undetectedGPUs is the number of indexes to choose from if nothing lists the devices, outside Slurm jobs. The lowest
// free ones are taken, so the resources that the host's workers declare are the real limit.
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
	own := c.ownEnvironment()
	if _, variable := gpus.Listed(source); variable == "" {
		if devices, _ := gpus.Listed(own); float64(len(devices)) >= max(amount, c.declaredGPUs) {
			source = own
		}
	}

	devices := gpus.Visible(source)
	_, variable := gpus.Listed(source)
	job := os.Getenv("SLURM_JOB_ID")
	var ofJob []string
	switch {
	case job != "":
		ofJob = gpus.OfJob(own)
		if variable == "" {
			devices = ofJob
		}
		devices = gpus.Intersect(devices, slices.Concat(ofJob, gpus.Allocated())) // the worker may see only part of its job
	case exclusive && variable == "" && len(devices) == 0:
		devices = gpus.Indexes(undetectedGPUs)
	}

	const noGPUs = "Slurm job %s has no GPU; request one for the job, as with --gres=gpu:1"
	switch {
	case job != "" && len(ofJob) == 0 && exclusive:
		return nil, fmt.Errorf("--gpus is %v, but "+noGPUs, amount, job)
	case job != "" && len(ofJob) == 0: // the resource may be only a label
		cmd.Warn(fmt.Sprintf("the task got no device, because "+noGPUs, job))
	case job != "" && exclusive && float64(len(devices)) < amount:
		return nil, fmt.Errorf("--gpus is %v, but the task sees %d of the GPUs of Slurm job %s (%s); request more for the job, or lower --gpus",
			amount, len(devices), job, strings.Join(ofJob, ","))
	case exclusive && float64(len(devices)) < amount:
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

	selected := gpus.Select(source, reservation.Devices)
	if count < len(ofJob) {
		binding, err := gpus.BindSteps(cmd.Environment, ofJob, selected)
		if err != nil {
			cmd.Warn(fmt.Sprintf("srun steps see all of the job's GPUs (%v); omit srun, or use one job per task", err))
		}
		maps.Copy(selected, binding)
	}

	cmd.Environment = process.WithOverrides(cmd.Environment, selected)
	return reservation.Release, nil
}

// ownEnvironment returns the worker's variables, without those that a job without GPUs has merely inherited. Their
// devices are on the machine that submitted it.
func (c *commands) ownEnvironment() []string {
	own := process.WithDefaults(os.Environ(), c.environments.Defaults)
	origin := c.environments.Origin
	if origin == nil || origin.Kind != command.FromJob || len(gpus.Allocated()) > 0 {
		return own
	}

	return slices.DeleteFunc(own, func(entry string) bool {
		name, value, _ := strings.Cut(entry, "=")
		return origin.Inherited.Has(name, value)
	})
}

// choosesDevices reports whether the class has assigned devices, or the batch is from a release that assigned none.
func choosesDevices(ctx context.Context, run *exec.Run) bool {
	isAssigned := func(name string) bool { return exec.AssignedFrom(ctx)[name] != "" }
	return slices.ContainsFunc(gpus.Variables, isAssigned) ||
		(run.Item() != nil && command.ParseSubmitter(run.Item().Environment).Host == "")
}
