//go:build unix

package suite

import (
	"context"
	"maps"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
	children "github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// jobStarter is a local cluster manager with the fault selected by mode.
type jobStarter struct {
	mode string

	mu   sync.Mutex // guards jobs
	jobs map[string]*children.Process
}

// clusterHelper is the main function of a cluster manager.
func clusterHelper(mode string) {
	sdk.Serve(clustermanager.New("helper", func(*struct{}) (*jobStarter, error) {
		return &jobStarter{mode: mode, jobs: map[string]*children.Process{}}, nil
	}, clustermanager.Version("1.2.3")))
}

func (s *jobStarter) key(pool, id string) string {
	if s.mode == "cluster-one-pool" {
		pool = ""
	}
	return pool + "/" + id
}

func (s *jobStarter) Submit(_ context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, j := range jobs {
		key := s.key(pool.ID, j.ID)
		if s.jobs[key] != nil && s.mode != "cluster-starts-twice" {
			continue
		}

		env := maps.Clone(pool.Env)
		maps.Copy(env, j.Env)
		if s.mode == "cluster-no-env" {
			env = j.Env
		}

		p, err := children.Start(children.Command{
			Path:   pool.Command[0],
			Args:   pool.Command[1:],
			Env:    children.Environment(os.Environ(), nil, env),
			Logger: hclog.NewNullLogger(),
		})
		if err != nil {
			return err
		}
		s.jobs[key] = p
	}

	return nil
}

func (s *jobStarter) List(_ context.Context, pool string) (list []clustermanager.JobStatus, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for key, p := range s.jobs {
		for _, id := range []string{"1", "2", "last", "nobody"} {
			status := clustermanager.JobStatus{ID: id, State: clustermanager.Running}
			select {
			case <-p.Done():
				status.State = clustermanager.Ended
				if s.mode == "cluster-all-succeed" {
					status.Cause = clustermanager.Succeeded
				}
			default:
			}

			if key == s.key(pool, id) {
				list = append(list, status)
			}
		}
	}

	return list, nil
}

func (s *jobStarter) Cancel(_ context.Context, pool string, ids []string, grace time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, id := range ids {
		p := s.jobs[s.key(pool, id)]
		switch {
		case p == nil && s.mode == "cluster-knows-all":
			return os.ErrNotExist
		case p == nil:
		case s.mode == "cluster-kills":
			p.Kill()
		default:
			p.Signal(syscall.SIGTERM)
			if s.mode != "cluster-patient" {
				time.AfterFunc(grace, p.Kill)
			}
		}
	}

	return nil
}

func TestClusterSuite_ValidManager(t *testing.T) {
	Cluster(t, programOfKind(t, pluginhandshake.KindCluster, "cluster"))
}

func TestClusterSuite_BrokenManagers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	for _, f := range []fault{
		{mode: "cluster-no-env", rule: "jobs/submit", says: "merge Pool.Env"},
		{mode: "cluster-starts-twice", rule: "jobs/submit-twice", says: "was started"},
		{mode: "cluster-one-pool", rule: "jobs/pools", says: "did not log", slow: true},
		{mode: "cluster-kills", rule: "jobs/cancel", says: "did not receive SIGTERM", slow: true},
		{mode: "cluster-patient", rule: "jobs/cancel-by-force", says: "want ended", slow: true},
		{mode: "cluster-knows-all", rule: "jobs/cancel-unknown", says: `Cancel(["`},
		{mode: "cluster-all-succeed", rule: "jobs/exit", says: "want failed"},
	} {
		t.Run(f.mode, func(t *testing.T) {
			p := programOfKind(t, pluginhandshake.KindCluster, f.mode)
			f.setTimeouts(&p)
			f.checkReport(t, func(r *report) { Cluster(r, p) })
		})
	}
}
