package kubernetes

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

func FuzzPodStatus(f *testing.F) {
	f.Add(`{"status": {"phase": "Failed", "reason": "Evicted",
		"message": "The node was low on resource: memory. Container worker was using 5Ki, request is 1Ki"}}`)
	f.Add(`{"status": {"phase": "Pending", "conditions": [{}], "containerStatuses": [{"name": "worker", "state": {"waiting": {"reason": "ErrImagePull"}}}]}}`)
	f.Add(`{"kind": "Pod", "spec": {"containers": [{"name": "worker", "resources": {"limits": {"memory": "1Gi"}}}]}}`)
	f.Add(`Error from server (Forbidden): pods is forbidden`)

	f.Fuzz(func(t *testing.T, output string) {
		if limited, err := hasMemoryLimit([]byte(output)); (limited && err != nil) || explain(plainText(output)) == nil {
			t.Errorf("an error was lost: %v", err)
		}

		var p pod
		if json.Unmarshal([]byte(output), &p) != nil {
			return
		}
		if s := p.jobStatus(time.Unix(0, 0)); s.State == "" || (p.Status.Phase == "Failed" && s.State != clustermanager.Ended) {
			t.Errorf("a pod in phase %q has status %+v", p.Status.Phase, s)
		}
	})
}
