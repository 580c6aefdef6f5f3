// Package gpu is a worker class that gives each worker on a host its own GPU. Go functions,
// Python tasks and commands find it in CUDA_VISIBLE_DEVICES, so CUDA libraries use it as
// device 0. Each worker offers the resource GPU: 1.
//
//	gdask --worker-class=gpu
//
// Unless the user sets their number, a local cluster or "gdask worker" starts one worker per GPU.
//
// Workers are numbered per pool and cluster, so pools or clusters that share a host need
// separate devices in their configurations.
package gpu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

// Class is the worker class "gpu".
var Class = worker.New("gpu", build, worker.Version("0.1.0"))

const visibleDevices = "CUDA_VISIBLE_DEVICES"

// gpu holds the configuration and state of one worker.
type gpu struct {
	Devices []string `json:"devices" doc:"GPU indexes or UUIDs; by default those in CUDA_VISIBLE_DEVICES, or else all that nvidia-smi lists"`
	Share   bool     `json:"share" doc:"allow more workers than GPUs on a host, and assign the GPUs in rotation"`

	device  string
	restore func() error // undoes the change to the environment
}

// inUse is set while a worker owns the process's environment. A process has several
// workers only under a debugger.
var inUse atomic.Bool

func build(g *gpu) (worker.Executor, error) {
	for i, device := range g.Devices {
		if endsDeviceList(device) || strings.ContainsAny(device, ", ") {
			return nil, sdk.FieldErrorf("devices", "each entry must be one GPU index or UUID, got %q", device)
		}
		if slices.Contains(g.Devices[:i], device) {
			return nil, sdk.FieldErrorf("devices", "GPU %s is listed twice; to give it to several workers, set share", device)
		}
	}
	return g, nil
}

// SuggestWorkers asks for one worker per GPU.
func (g *gpu) SuggestWorkers(ctx context.Context) (int, error) {
	devices, _, err := g.available(ctx, worker.InfoFrom(ctx))
	return len(devices), err
}

// Setup selects the worker's GPU. The processes that run tasks start later, and inherit
// the variable.
func (g *gpu) Setup(ctx context.Context) error {
	info := worker.InfoFrom(ctx)
	devices, source, err := g.available(ctx, info)
	switch {
	case err != nil:
		return err
	case len(devices) == 0:
		return fmt.Errorf("%s lists no GPUs; list them under plugins.worker.gpu.config.devices", source)
	case info.Index >= len(devices) && !g.Share:
		return fmt.Errorf("no GPU is left for worker %d on this host: %s lists only %s; start at most %d per host, or set "+
			"plugins.worker.gpu.config.share if workers may share GPUs or each is a batch job with its own",
			info.Index, source, strings.Join(devices, ","), len(devices))
	}

	if !inUse.CompareAndSwap(false, true) {
		return errors.New("this process already has a worker, and can select only one GPU; use --n-workers=1 while debugging")
	}

	g.restore = func() error { return os.Unsetenv(visibleDevices) }
	if before, ok := os.LookupEnv(visibleDevices); ok {
		g.restore = func() error { return os.Setenv(visibleDevices, before) }
	}

	g.device = devices[info.Index%len(devices)]
	info.Logger.Info("selected GPU", "device", g.device, "from", source)
	return os.Setenv(visibleDevices, g.device)
}

// available returns the GPUs that this host's workers may use, and where the list is from.
func (g *gpu) available(ctx context.Context, info worker.Info) (devices []string, source string, err error) {
	if len(g.Devices) > 0 {
		return g.Devices, "the configuration", nil
	}

	if list, ok := info.LookupEnv(visibleDevices); ok { // if it is empty, all GPUs are off limits
		for device := range strings.SplitSeq(list, ",") {
			device = strings.TrimSpace(device)
			if endsDeviceList(device) {
				break
			}
			devices = append(devices, device)
		}
		return devices, visibleDevices, nil
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute) // a broken driver can hang
	defer cancel()

	cmd := exec.CommandContext(ctx, "nvidia-smi", "-L")
	cmd.WaitDelay = time.Second

	out, err := cmd.Output()
	if err != nil {
		return nil, "", fmt.Errorf("cannot list GPUs with nvidia-smi: %w%s; set %s or plugins.worker.gpu.config.devices",
			err, strings.TrimRight(" "+string(out), " \n"), visibleDevices)
	}
	return parseListing(string(out)), "nvidia-smi", nil
}

var uuidSyntax = regexp.MustCompile(`(GPU|MIG)-[\w/-]+`)

// parseListing returns the devices in the output of nvidia-smi -L. A GPU that is divided into MIG
// instances counts as those, which follow it in the output.
func parseListing(text string) (devices []string) {
	uuids := uuidSyntax.FindAllString(text, -1)
	isMIG := func(uuid string) bool { return strings.HasPrefix(uuid, "MIG-") }
	hasInstances := slices.ContainsFunc(uuids, isMIG)

	for i, uuid := range uuids {
		isDivided := !isMIG(uuid) && i+1 < len(uuids) && isMIG(uuids[i+1])
		switch {
		case !hasInstances:
			devices = append(devices, strconv.Itoa(i))
		case !isDivided: // CUDA accepts only UUIDs for instances
			devices = append(devices, uuid)
		}
	}
	return devices
}

// endsDeviceList reports whether an entry names no GPU, which makes CUDA ignore the rest of the
// list. Slurm uses NoDevFiles for jobs without GPUs.
func endsDeviceList(device string) bool {
	return device == "" || strings.HasPrefix(device, "-") || device == "NoDevFiles"
}

// Resources lets tasks that request a GPU take turns on it.
func (*gpu) Resources() map[string]float64 { return map[string]float64{"GPU": 1} }

// Filter selects commands. Other tasks need nothing beyond Setup.
func (*gpu) Filter() worker.TaskFilter { return worker.TaskFilter{Runtimes: []string{"command"}} }

// Execute runs a command. It may come with its own environment variables, but an assigned
// value takes precedence over them.
func (g *gpu) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	return t.RunWith(ctx, map[string]string{visibleDevices: g.device})
}

// Teardown lets the next worker in this process see the original list of GPUs.
func (g *gpu) Teardown(context.Context) error {
	defer inUse.Store(false)
	return g.restore()
}
