//go:build unix

package kubernetestest

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// Image is the image that every pod must use. It represents the local file system.
const Image = "this-machine"

// secretPollInterval is the polling interval for a missing Secret.
const secretPollInterval = 100 * time.Millisecond

// pod holds the pod fields that nodes need. Only the first container is run.
type pod struct {
	Metadata struct {
		Name                       string `json:"name"`
		Namespace                  string `json:"namespace"`
		UID                        string `json:"uid"`
		DeletionGracePeriodSeconds *int64 `json:"deletionGracePeriodSeconds"`
	} `json:"metadata"`
	Spec struct {
		ActiveDeadlineSeconds int64 `json:"activeDeadlineSeconds"`
		Containers            []struct {
			Name    string   `json:"name"`
			Image   string   `json:"image"`
			Command []string `json:"command"`
			Env     []struct {
				Name  string `json:"name"`
				Value string `json:"value"`
			} `json:"env"`
			EnvFrom []struct {
				SecretRef struct {
					Name string `json:"name"`
				} `json:"secretRef"`
			} `json:"envFrom"`
		} `json:"containers"`
	} `json:"spec"`
	Status struct {
		Phase string `json:"phase"`
	} `json:"status"`
}

// runningPod is a pod assigned to a node.
type runningPod struct {
	pod   pod
	nodes *nodes
	end   chan time.Duration // receives the grace period when the pod is deleted
}

// stop asks the pod to terminate. The call is dropped if an earlier one is still pending.
func (r *runningPod) stop(grace time.Duration) {
	select {
	case r.end <- grace:
	default:
	}
}

func (r *runningPod) path() string {
	return "/api/v1/namespaces/" + r.pod.Metadata.Namespace + "/pods/" + r.pod.Metadata.Name
}

// report updates the pod's status. state is the container's state.
func (r *runningPod) report(ctx context.Context, phase, reason string, state map[string]any) {
	status := map[string]any{
		"phase": phase,
		"containerStatuses": []any{map[string]any{
			"name":         r.pod.Spec.Containers[0].Name,
			"image":        Image,
			"imageID":      Image,
			"ready":        phase == "Running",
			"restartCount": 0,
			"state":        state,
		}},
	}

	if phase == "Running" {
		status["startTime"] = time.Now().UTC().Format(time.RFC3339)
	}
	if reason != "" {
		status["reason"] = reason
	}

	err := r.nodes.api.call(ctx, http.MethodPatch, r.path()+"/status", map[string]any{"status": status}, nil)
	if err != nil && ctx.Err() == nil && !isStatus(err, http.StatusNotFound) {
		r.nodes.fail(err)
	}
}

// run manages a pod's entire lifecycle.
func (r *runningPod) run(ctx context.Context) {
	deleted := r.runContainer(ctx)
	if !deleted {
		select { // a terminated pod stays visible until it is deleted
		case <-r.end:
		case <-ctx.Done():
			return
		}
	}

	options := map[string]any{"gracePeriodSeconds": 0, "preconditions": map[string]any{"uid": r.pod.Metadata.UID}}
	err := r.nodes.api.call(ctx, http.MethodDelete, r.path(), options, nil)
	if err != nil && ctx.Err() == nil && !isStatus(err, http.StatusNotFound) && !isStatus(err, http.StatusConflict) {
		r.nodes.fail(err)
	}
}

// runContainer runs the container until it exits or the pod is deleted.
func (r *runningPod) runContainer(ctx context.Context) (deleted bool) {
	c := r.pod.Spec.Containers[0]
	waiting := func(reason, message string) {
		r.report(ctx, "Pending", "", map[string]any{"waiting": map[string]any{"reason": reason, "message": message}})
	}
	if c.Image != Image {
		waiting("ErrImagePull", fmt.Sprintf("failed to pull image %q: not found", c.Image))
		select {
		case <-r.end:
		case <-ctx.Done():
		}
		return true
	}

	env, problem := r.environment(ctx)
	for problem != "" {
		waiting("CreateContainerConfigError", problem)
		select {
		case <-time.After(secretPollInterval):
		case <-r.end:
			return true
		case <-ctx.Done():
			return true
		}

		env, problem = r.environment(ctx)
	}

	command := make([]string, len(c.Command))
	for i, arg := range c.Command {
		command[i] = expand(arg, env)
	}

	path, err := exec.LookPath(command[0])
	if err != nil {
		r.reportTerminated(ctx, 128, "StartError", err.Error(), "")
		return false
	}

	output, err := os.Create(r.nodes.logPath(r.pod.Metadata.Name))
	if err != nil {
		r.nodes.fail(err)
		return false
	}
	defer func() { _ = output.Close() }()

	cmd, done, err := startProcess(path, command[1:], env, r.nodes.dir, output)
	if err != nil {
		r.nodes.fail(err)
		return false
	}

	r.report(ctx, "Running", "", map[string]any{"running": map[string]any{}})
	return r.await(ctx, cmd, done)
}

// await waits for the process to exit, terminating it if the pod is deleted or its
// deadline passes.
func (r *runningPod) await(ctx context.Context, cmd *exec.Cmd, done <-chan struct{}) (deleted bool) {
	var deadline, kill <-chan time.Time
	if s := r.pod.Spec.ActiveDeadlineSeconds; s > 0 {
		deadline = time.After(time.Duration(s) * time.Second)
	}

	reason := ""
	for {
		select {
		case <-done:
			code := cmd.ProcessState.ExitCode()
			if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
				code = 128 + int(status.Signal())
			}

			container := "Error"
			if code == 0 {
				container = "Completed"
			}

			r.reportTerminated(ctx, code, container, "", reason)
			return deleted
		case grace := <-r.end:
			deleted = true
			kill = time.After(grace)
			_ = cmd.Process.Signal(syscall.SIGTERM) // it may have exited already
		case <-deadline:
			reason = "DeadlineExceeded"
			kill = time.After(time.Second)
			_ = cmd.Process.Signal(syscall.SIGTERM)
		case <-kill:
			_ = cmd.Process.Kill()
		case <-ctx.Done():
			_ = cmd.Process.Kill()
			<-done
			return true
		}
	}
}

func (r *runningPod) reportTerminated(ctx context.Context, code int, containerReason, message, reason string) {
	phase := "Succeeded"
	if code != 0 || reason != "" {
		phase = "Failed"
	}

	r.report(ctx, phase, reason, map[string]any{"terminated": map[string]any{
		"exitCode":   code,
		"reason":     containerReason,
		"message":    message,
		"finishedAt": time.Now().UTC().Format(time.RFC3339),
	}})
}

// environment returns the container's environment. problem is non-empty if a referenced
// Secret does not exist.
func (r *runningPod) environment(ctx context.Context) (env []string, problem string) {
	c := r.pod.Spec.Containers[0]
	env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + r.nodes.dir, "TMPDIR=" + os.TempDir()}

	for _, from := range c.EnvFrom {
		var secret struct {
			Data map[string][]byte `json:"data"`
		}

		path := "/api/v1/namespaces/" + r.pod.Metadata.Namespace + "/secrets/" + from.SecretRef.Name
		if err := r.nodes.api.call(ctx, http.MethodGet, path, nil, &secret); err != nil {
			return nil, fmt.Sprintf("secret %q not found", from.SecretRef.Name)
		}

		for name, value := range secret.Data {
			env = append(env, name+"="+string(value))
		}
	}

	for _, v := range c.Env {
		env = append(env, v.Name+"="+expand(v.Value, env))
	}
	return env, ""
}

var reference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expand replaces $(NAME) with the variable's value and $$ with $, as Kubernetes does.
func expand(text string, env []string) string {
	return reference.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$$" {
			return "$"
		}

		for _, variable := range env {
			if value, ok := strings.CutPrefix(variable, found[2:len(found)-1]+"="); ok {
				return value
			}
		}
		return found
	})
}
