package kubernetes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/command"
)

const (
	// container is the name of the worker's container.
	container = "worker"

	// Labels used to find pods and Secrets.
	poolLabel = "gdask/pool"
	jobLabel  = "gdask/job"

	// managedByLabel is set on every object that gdask creates.
	managedByLabel = "app.kubernetes.io/managed-by"
	managedByValue = "gdask"
)

// podName returns the name of a job's pod. Kubernetes requires lowercase names.
func podName(pool, job string) string { return strings.ToLower(pool + "-" + job) }

// secretName returns the name of the Secret that holds a pool's environment variables.
func secretName(pool string) string { return strings.ToLower(pool) }

// podManifest returns the pod manifest for a job.
func podManifest(s jobSettings, pool clustermanager.Pool, job clustermanager.Job) map[string]any {
	var command []any
	command = append(command, literal(s.Executable))
	for _, arg := range pool.Command[min(1, len(pool.Command)):] {
		command = append(command, literal(arg))
	}

	var env []any
	for _, name := range slices.Sorted(maps.Keys(job.Env)) {
		env = append(env, map[string]any{"name": name, "value": literal(job.Env[name])})
	}

	limits := map[string]any{"cpu": strconv.Itoa(max(pool.Threads, 1))}
	if pool.Memory > 0 {
		limits["memory"] = fmt.Sprintf("%dMi", pool.JobMemory()>>20)
	}

	spec := map[string]any{
		"restartPolicy": "Never", // gdask replaces workers itself
		// The pod runs user code, which needs neither cluster credentials nor service
		// environment variables.
		"automountServiceAccountToken": false,
		"enableServiceLinks":           false,
		"containers": []any{map[string]any{
			"name":      container,
			"image":     s.Image,
			"command":   command,
			"env":       env,
			"envFrom":   []any{map[string]any{"secretRef": map[string]any{"name": secretName(pool.ID)}}},
			"resources": map[string]any{"requests": limits, "limits": limits},
		}},
	}

	if pool.TimeLimit > 0 {
		spec["activeDeadlineSeconds"] = max(int64(pool.TimeLimit.Seconds()), 1)
	}

	generated := map[string]any{
		"apiVersion": "v1",
		"kind":       "Pod",
		"metadata": map[string]any{
			"name": podName(pool.ID, job.ID),
			"labels": map[string]any{
				"app.kubernetes.io/name":      "gdask",
				"app.kubernetes.io/component": "worker",
				managedByLabel:                managedByValue,
				poolLabel:                     pool.ID,
				jobLabel:                      job.ID,
			},
		},
		"spec": spec,
	}
	return merge(generated, s.Pod)
}

// secretManifest returns the manifest of the Secret that holds a pool's environment variables.
func secretManifest(pool clustermanager.Pool) map[string]any {
	data := map[string]any{}
	origin := command.Origin{Kind: command.FromImage}
	for name, value := range origin.AddTo(pool.Env) {
		data[name] = []byte(value) // encoded as base64 in JSON
	}

	return map[string]any{
		"apiVersion": "v1",
		"kind":       "Secret",
		"data":       data,
		"metadata": map[string]any{
			"name":   secretName(pool.ID),
			"labels": map[string]any{managedByLabel: managedByValue, poolLabel: pool.ID},
		},
	}
}

// literal escapes a string so that Kubernetes does not expand $(NAME) in it.
func literal(text string) string { return strings.ReplaceAll(text, "$", "$$") }

// encode serializes objects as input for kubectl.
func encode(objects ...map[string]any) (string, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)

	for _, o := range objects {
		if err := e.Encode(o); err != nil {
			return "", fmt.Errorf("encoding pod manifest: %w", err)
		}
	}
	return b.String(), nil
}
