package httpserver

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestInternalNames(t *testing.T) {
	const (
		everywhere = `scheduler scheduler.default scheduler.team-a scheduler.prod.svc scheduler.prod.svc.cluster.local scheduler-0.scheduler
			scheduler-0.scheduler.dev.svc.cluster.local 10-1-2-3.prod.pod.cluster.local host.docker.internal node1.example.net configured.prod `
		nowhere = `evil.com evil.example evil.test evil.co.uk evil.co.za evil.github.io evil.xn--p1ai scheduler.prod.svc.evil.com
			scheduler.prod.svc.cluster.local.evil.com node1.evil.com configured.evil.com node2.corp.example.com scheduler.dev evil.k8s.example.org `
		inPod = "scheduler.prod scheduler-0.scheduler.prod scheduler.dev.svc.k8s.example.org 10-1-2-3.prod.pod.k8s.example.org node1.corp.example.com "
	)

	for _, c := range []struct{ resolvConf, internal, public string }{
		{"", everywhere, nowhere + inPod},
		{"nameserver 10.96.0.10\nsearch prod.svc.k8s.example.org svc.k8s.example.org k8s.example.org Corp.example.com.\n", everywhere + inPod, nowhere},
	} {
		file := filepath.Join(t.TempDir(), "resolv.conf")
		if err := os.WriteFile(file, []byte(c.resolvConf), 0o600); err != nil {
			t.Fatal(err)
		}

		n := newInternalNames("Node1", file, []string{"configured"})
		n.fullName = func() string { return "node1.example.net" }

		for want, names := range map[bool]string{true: c.internal, false: c.public} {
			for name := range strings.FieldsSeq(names) {
				if n.contains(name) != want {
					t.Errorf("with %q: contains(%q) = %v", c.resolvConf, name, !want)
				}
			}
		}
	}
}
