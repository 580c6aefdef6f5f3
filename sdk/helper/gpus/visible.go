// Package gpus finds the GPUs that a command may use, and reserves them against the user's other commands on the host.
package gpus

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// Resource is the name of the worker resource that counts GPUs.
const Resource = "GPU"

const (
	cuda = "CUDA_VISIBLE_DEVICES"
	rocr = "ROCR_VISIBLE_DEVICES"
)

// Variables are the environment variables that list devices, in order of precedence.
var Variables = []string{"HIP_VISIBLE_DEVICES", cuda, rocr, "ZE_AFFINITY_MASK", "GPU_DEVICE_ORDINAL"}

// Listed returns the devices that environ lists, and the variable that does. The variable is "" if none is set.
func Listed(environ []string) (devices []string, variable string) {
	for _, name := range Variables {
		i := slices.IndexFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
		if i < 0 {
			continue
		}

		for device := range strings.SplitSeq(environ[i][len(name)+1:], ",") {
			device = strings.TrimSpace(device)
			if device == "" || device[0] == '-' || device == "NoDevFiles" { // CUDA ignores the rest of the list
				break
			}
			if !slices.Contains(devices, device) {
				devices = append(devices, device)
			}
		}
		return devices, name
	}
	return nil, ""
}

// Visible returns the devices that environ lists, or without a list those that nvidia-smi finds.
func Visible(environ []string) []string {
	if devices, variable := Listed(environ); variable != "" {
		return devices
	}
	return ParseListing(listing())
}

// ParseListing returns the devices in the output of nvidia-smi -L. A GPU that is divided into MIG instances counts as those.
func ParseListing(text string) []string {
	uuids := uuidSyntax().FindAllString(text, -1)
	if !slices.ContainsFunc(uuids, isMIG) {
		return Indexes(len(uuids))
	}

	// Instances follow their GPU, and CUDA accepts only their UUIDs.
	var devices []string
	for i, uuid := range uuids {
		isDivided := !isMIG(uuid) && i+1 < len(uuids) && isMIG(uuids[i+1])
		if !isDivided {
			devices = append(devices, uuid)
		}
	}
	return devices
}

func isMIG(uuid string) bool { return strings.HasPrefix(uuid, "MIG-") }

// Indexes returns the names of the first count devices.
func Indexes(count int) []string {
	var devices []string
	for i := range count {
		devices = append(devices, strconv.Itoa(i))
	}
	return devices
}

// Select returns the variables that restrict a command to some of the devices that the environment source lists.
func Select(source, devices []string) map[string]string {
	list := strings.Join(devices, ",")
	all, variable := Listed(source)
	if variable == "" {
		return map[string]string{cuda: list}
	}

	selected := map[string]string{}
	for _, entry := range source { // Slurm sets the variables of all vendors
		if same, name := Listed([]string{entry}); name != "" && slices.Equal(same, all) {
			selected[name] = list
		}
	}

	// With AMD's driver, the other variables are indexes into ROCR's list, so only one level may be narrowed.
	if _, err := os.Stat("/dev/kfd"); err == nil && variable != rocr {
		delete(selected, rocr)
	}
	return selected
}

var uuidSyntax = lazyregexp.New(`(GPU|MIG)-[\w/-]+`)

// listing returns what nvidia-smi says about the NVIDIA devices that this process can access, or "" if it fails.
var listing = sync.OnceValue(func() string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // a broken driver can hang
	defer cancel()

	cmd := exec.CommandContext(ctx, "nvidia-smi", "-L")
	cmd.WaitDelay = time.Second
	output, err := cmd.Output()
	if err != nil {
		return ""
	}
	return string(output)
})

// identity returns the same name for a device's index, UUID and abbreviated UUID.
func identity(device string) string {
	for i, uuid := range slices.DeleteFunc(uuidSyntax().FindAllString(listing(), -1), isMIG) {
		if device == strconv.Itoa(i) || strings.HasPrefix(uuid, device) {
			return uuid
		}
	}
	return device
}
