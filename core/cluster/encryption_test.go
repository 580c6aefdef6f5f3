//go:build unix

package cluster

import (
	"os"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

func TestEncryption_FollowsWorkers(t *testing.T) {
	own := security.Options{CAFile: "ca.pem"}
	for name, c := range map[string]struct {
		options   LocalOptions
		hasGroups bool
		scheme    string
		generates bool
	}{
		"local":              {LocalOptions{Host: "0.0.0.0"}, false, "tcp", false},
		"subprocess":         {LocalOptions{Manager: "subprocess"}, false, "tcp", false},
		"ssh":                {LocalOptions{Manager: "ssh", Host: "0.0.0.0"}, false, "tls", true},
		"allocation":         {LocalOptions{Manager: "slurm-allocation", Workers: 1}, false, "tls", true},
		"one remote pool":    {LocalOptions{Pools: []PoolOptions{{Name: "a"}, {Name: "b", Manager: "plugin"}}}, false, "tls", true},
		"tls":                {LocalOptions{Manager: "ssh", Protocol: "tls"}, false, "tls", true},
		"tls contact":        {LocalOptions{Manager: "ssh", ContactAddress: "tls://a:1"}, false, "tls", true},
		"tcp":                {LocalOptions{Manager: "ssh", Protocol: "tcp"}, false, "tcp", false},
		"tcp host":           {LocalOptions{Manager: "ssh", Host: "tcp://0.0.0.0"}, false, "tcp", false},
		"tcp contact":        {LocalOptions{Manager: "ssh", ContactAddress: "tcp://a:1"}, false, "tcp", false},
		"ws listener":        {LocalOptions{Manager: "ssh", Scheduler: scheduler.Options{Listen: []string{"ws://0.0.0.0:0"}}}, false, "ws", false},
		"own certificates":   {LocalOptions{Manager: "ssh", Security: own}, false, "tls", false},
		"open to all":        {LocalOptions{Manager: "ssh", Security: security.Options{AllowUnauthenticated: true}}, false, "tcp", false},
		"groups on loopback": {LocalOptions{}, true, "tcp", true},
		"reachable groups":   {LocalOptions{Host: "0.0.0.0"}, true, "tls", true},
		"groups with tcp":    {LocalOptions{Protocol: "tcp"}, true, "tcp", false},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := newEncryptedPlan(c.options, machine.LocalCapacity(), c.hasGroups)
			if err != nil {
				t.Fatal(err)
			}

			address := p.options.Scheduler.Listen[0]
			hasWorkerKey := p.pools[0].worker.Security.Worker.Key != ""
			if comm.SchemeName(address) != c.scheme || hasWorkerKey != c.generates {
				t.Errorf("listens on %s, want %s; generates certificates: %v, want %v", address, c.scheme, hasWorkerKey, c.generates)
			}
		})
	}
}

func TestEncryption_RestartKeepsJournalAndCertificates(t *testing.T) {
	for _, port := range []int{0, 8786} {
		o := LocalOptions{Manager: "ssh", SchedulerPort: port}
		o.Scheduler.StateDirectory = t.TempDir()

		claim := func(q statefile.Query) {
			t.Helper()
			q.Base = o.Scheduler.StateDirectory
			entry, err := statefile.Choose(q)
			succeed(t, err)
			succeed(t, os.MkdirAll(entry.Journal(), 0o700))
			succeed(t, entry.Claim(q.Owner, q.Addresses[0]))
		}
		start := func(protocol string) plan {
			t.Helper()
			o.Protocol = protocol
			p, err := newEncryptedPlan(o, machine.LocalCapacity(), false)
			succeed(t, err)
			succeed(t, p.continuePrevious(o))

			s := &p.options.Scheduler
			claim(statefile.Query{Owner: s.JournalOwner, Name: s.JournalName, Addresses: s.Listen})
			return p
		}

		// A journal that is not the only one is never continued on a guess.
		claim(statefile.Query{Listen: "tcp://other:1", Addresses: []string{"tcp://other:1"}})

		plain := start("tcp")
		first := start("")
		second := start("")
		o.Manager = ""
		local := start("")
		plainAgain := start("tcp")

		address := strings.TrimPrefix(plain.options.Scheduler.Listen[0], "tcp")
		for i, c := range []struct {
			plan   plan
			scheme string
		}{{first, "tls"}, {second, "tls"}, {local, "tls"}, {plainAgain, "tcp"}} {
			got := &c.plan.options.Scheduler
			if got.JournalName != plain.options.Scheduler.JournalName || got.Listen[0] != c.scheme+address {
				t.Errorf("restart %d has journal %s at %s, want %s at %s",
					i, got.JournalName, got.Listen[0], plain.options.Scheduler.JournalName, c.scheme+address)
			}
		}

		want := first.options.Security
		if second.options.Scheduler.Security.Scheduler != want.Scheduler || second.pools[0].worker.Security.Worker != want.Worker {
			t.Error("the restarted cluster has other certificates")
		}
	}
}
