package kubernetes

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// pod is the subset of the API server's Pod object that the manager uses.
type pod struct {
	Metadata struct {
		Name              string            `json:"name"`
		Labels            map[string]string `json:"labels"`
		CreationTimestamp time.Time         `json:"creationTimestamp"`
		DeletionTimestamp time.Time         `json:"deletionTimestamp"` // deletion deadline; zero if not being deleted
	} `json:"metadata"`
	Spec struct {
		NodeName              string `json:"nodeName"`
		ActiveDeadlineSeconds int64  `json:"activeDeadlineSeconds"`
	} `json:"spec"`
	Status struct {
		Phase             string            `json:"phase"`
		Reason            string            `json:"reason"`
		Message           string            `json:"message"`
		StartTime         time.Time         `json:"startTime"`
		Conditions        []condition       `json:"conditions"`
		InitContainers    []containerStatus `json:"initContainerStatuses"`
		ContainerStatuses []containerStatus `json:"containerStatuses"`
	} `json:"status"`
}

type condition struct {
	Type    string `json:"type"`
	Status  string `json:"status"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

type containerStatus struct {
	Name  string `json:"name"`
	State struct {
		Waiting    *waiting    `json:"waiting"`
		Terminated *terminated `json:"terminated"`
	} `json:"state"`
}

type waiting struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

type terminated struct {
	ExitCode   int       `json:"exitCode"`
	Reason     string    `json:"reason"`
	Message    string    `json:"message"`
	FinishedAt time.Time `json:"finishedAt"`
}

// deletionDelay is how long a pod may outlive its deletion deadline before its node is
// considered unresponsive.
const deletionDelay = 30 * time.Second

// worker returns the status of the worker's container.
func (p *pod) worker() containerStatus {
	for _, c := range p.Status.ContainerStatuses {
		if c.Name == container {
			return c
		}
	}
	return containerStatus{}
}

// isPending reports whether the worker's container has yet to be created.
func (p *pod) isPending() bool { return p.Status.Phase == "Pending" || p.worker().State.Waiting != nil }

// jobStatus converts a pod's status to a job status.
func (p *pod) jobStatus(now time.Time) clustermanager.JobStatus {
	s := clustermanager.JobStatus{ID: p.Metadata.Labels[jobLabel], Host: p.Spec.NodeName}
	exit := p.worker().State.Terminated // the pod's other containers may still be running
	switch {
	case p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" || exit != nil:
		s.State = clustermanager.Ended
		s.Cause, s.ExitCode, s.Reason = p.terminationReason()
	case !p.Metadata.DeletionTimestamp.IsZero() && now.After(p.Metadata.DeletionTimestamp.Add(deletionDelay)):
		s.State = clustermanager.Ended
		s.Cause = clustermanager.NodeLost
		s.Reason = "node did not delete the pod"
	case p.isPending():
		s.State, s.Reason = p.waitReason()
	default:
		s.State = clustermanager.Running
		if cause, reason := p.disruption(); cause != "" {
			s.Reason = cmp.Or(reason, "being deleted")
		}
		if p.Spec.ActiveDeadlineSeconds > 0 && !p.Status.StartTime.IsZero() {
			s.Deadline = p.Status.StartTime.Add(time.Duration(p.Spec.ActiveDeadlineSeconds) * time.Second)
		}
	}

	s.Reason = p.describe(s.Reason)
	return s
}

// describe prefixes text with the pod's name, for use with kubectl.
func (p *pod) describe(text string) string {
	if text == "" {
		return "pod " + p.Metadata.Name
	}
	return "pod " + p.Metadata.Name + ": " + text
}

// waitReason explains why a pod has not started. The state is Starting if nothing is
// blocking it.
func (p *pod) waitReason() (clustermanager.JobState, string) {
	for _, c := range p.Status.Conditions {
		if c.Type == "PodScheduled" && c.Status == "False" {
			return clustermanager.Queued, join(c.Reason, c.Message)
		}
	}

	// The worker's container waits for the init containers, whose reasons are more specific.
	for _, c := range slices.Concat(p.Status.InitContainers, p.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil && w.Reason != "PodInitializing" && w.Reason != creating {
			return clustermanager.Queued, join(w.Reason, w.Message) + hints[w.Reason]
		}
	}

	if p.Spec.NodeName == "" {
		return clustermanager.Queued, "not yet scheduled"
	}
	return clustermanager.Starting, creating
}

// creating is the waiting reason of a container that its node is setting up.
const creating = "ContainerCreating"

// hints holds hints for waiting reasons that require user action.
var hints = map[string]string{
	"ErrImagePull":      imageHint,
	"ImagePullBackOff":  imageHint,
	"ErrImageNeverPull": imageHint,
	"InvalidImageName":  imageHint,
}

const imageHint = "; fix image in the kubernetes manager's configuration, or set imagePullSecrets in its pod settings"

func join(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), ": ")
}

// terminationReason reports why a pod terminated.
func (p *pod) terminationReason() (cause clustermanager.Cause, exitCode int, reason string) {
	exit := cmp.Or(p.worker().State.Terminated, &terminated{ExitCode: -1})
	reason = join(p.Status.Reason, p.Status.Message)
	disruption, disruptionReason := p.disruption()

	if cause := evictionReason(p.Status.Message); p.Status.Reason == "Evicted" && cause != "" {
		return cause, 0, reason
	}

	switch {
	case p.Status.Reason == "DeadlineExceeded":
		return clustermanager.TimeLimit, 0, reason
	case exit.Reason == "OOMKilled":
		return clustermanager.OutOfMemory, 0, join(exit.Reason, exit.Message)
	case disruption != "":
		return disruption, 0, cmp.Or(reason, disruptionReason, "deleted")
	// The pod made room for others, or the node was full.
	case p.Status.Reason == "Evicted" || p.Status.Reason == "Preempting" || strings.HasPrefix(p.Status.Reason, "OutOf"):
		return clustermanager.Preempted, 0, reason
	case p.Status.Reason == "NodeLost" || p.Status.Reason == "NodeShutdown" || p.Status.Reason == "Terminated" ||
		p.Status.Reason == "Shutdown":
		return clustermanager.NodeLost, 0, reason
	case exit.ExitCode == 0 || p.Status.Phase == "Succeeded":
		return clustermanager.Succeeded, 0, cmp.Or(reason, exit.Reason)
	case exit.Reason == "StartError" || exit.Reason == "ContainerCannotRun":
		const hint = "; set executable to the path of gdask or this program in the image"
		return clustermanager.Failed, exit.ExitCode, join(exit.Reason, exit.Message) + hint
	}

	return clustermanager.Failed, exit.ExitCode, cmp.Or(reason, join(exit.Reason, exit.Message))
}

// disruption reports why the pod is being terminated externally. cause is "" if it is not.
func (p *pod) disruption() (cause clustermanager.Cause, reason string) {
	for _, c := range p.Status.Conditions {
		if c.Type != "DisruptionTarget" || c.Status != "True" {
			continue
		}

		cause = clustermanager.Preempted
		if c.Reason == "DeletionByTaintManager" || c.Reason == "DeletionByPodGC" {
			cause = clustermanager.NodeLost
		}
		return cause, join(c.Reason, c.Message)
	}

	if !p.Metadata.DeletionTimestamp.IsZero() {
		return clustermanager.Cancelled, ""
	}
	return "", ""
}

// terminatedBefore reports whether the pod terminated before t.
func (p *pod) terminatedBefore(t time.Time) bool {
	if w := p.worker().State.Terminated; w != nil {
		return w.FinishedAt.Before(t)
	}
	finished := p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed"
	return finished && p.Metadata.CreationTimestamp.Before(t) // rejected by its node
}

// deleted returns the status of a job whose pod is gone. The pod must have been deleted,
// because finished pods remain listed.
func (p *pod) deleted() clustermanager.JobStatus {
	cause, reason := p.disruption()
	return clustermanager.JobStatus{
		ID:     p.Metadata.Labels[jobLabel],
		State:  clustermanager.Ended,
		Cause:  cmp.Or(cause, clustermanager.Cancelled),
		Host:   p.Spec.NodeName,
		Reason: p.describe(cmp.Or(reason, "deleted")),
	}
}
