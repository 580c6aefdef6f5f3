//go:build unix

package kubernetestest

import (
	"strings"
	"testing"
)

func TestStart(t *testing.T) {
	c := Start(t, 2)
	if out := c.Kubectl("get", "nodes"); !strings.Contains(out, "node2") {
		t.Errorf("the nodes are\n%s", out)
	}

	c.Kubectl("run", "hello", "--image="+Image, "--restart=Never", "--command", "--", "echo", "hello")
	c.Kubectl("wait", "pod/hello", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=1m")
	if out := c.Kubectl("logs", "hello"); out != "hello\n" {
		t.Errorf("the pod has printed %q", out)
	}
	c.Kubectl("delete", "pod", "hello")
}
