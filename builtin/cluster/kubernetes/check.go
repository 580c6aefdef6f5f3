package kubernetes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// Check implements clustermanager.Checker. It validates a pod and a Secret with a
// server-side dry run.
func (m *manager) Check(ctx context.Context, pool clustermanager.Pool) error {
	settings, err := m.config.settingsOf(pool.Name)
	if err != nil {
		return err
	}

	pool.ID = "gdask-check" // an unused name, since a name conflict would fail the dry run
	pool.Env = nil

	text, err := encode(secretManifest(pool), podManifest(settings, pool, clustermanager.Job{ID: "job"}))
	if err != nil {
		return err
	}

	out, err := m.config.kubectl(ctx, text, "create", "--dry-run=server", "--output=json", "--filename=-")
	if err != nil {
		if _, pingErr := m.config.kubectl(ctx, "", "get", "--raw=/version"); pingErr != nil {
			return clustermanager.Warning{Err: err}
		}
		return err
	}

	limited, err := hasMemoryLimit(out)
	if err != nil {
		return clustermanager.Warning{Err: err}
	}
	if !limited {
		err = errors.New("pods have no memory limit, so each worker will assume it can use all of its node's memory; " +
			"set memory-limit")
		return clustermanager.Warning{Err: err}
	}

	return nil
}

// hasMemoryLimit reports whether the pod returned by the dry run limits the worker's
// memory. The API server has applied the namespace's defaults to it.
func hasMemoryLimit(out []byte) (bool, error) {
	type resources struct {
		Limits map[string]any `json:"limits"`
	}

	decoder := json.NewDecoder(bytes.NewReader(out))
	for {
		var object struct {
			Kind string `json:"kind"`
			Spec struct {
				Resources  resources `json:"resources"` // pod-level resources
				Containers []struct {
					Name      string    `json:"name"`
					Resources resources `json:"resources"`
				} `json:"containers"`
			} `json:"spec"`
		}

		err := decoder.Decode(&object)
		if errors.Is(err, io.EOF) {
			return false, errors.New("kubectl create output contains no pod")
		}
		if err != nil {
			return false, fmt.Errorf("parsing kubectl create output: %w", err)
		}

		if object.Kind != "Pod" {
			continue
		}

		for _, c := range object.Spec.Containers {
			if c.Name == container && c.Resources.Limits["memory"] != nil {
				return true, nil
			}
		}
		return object.Spec.Resources.Limits["memory"] != nil, nil
	}
}
