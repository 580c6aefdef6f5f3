package clustermanager_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
)

// config is the schema of plugins.cluster.queue.config.
type config struct {
	Partition string `json:"partition" default:"all" doc:"where jobs run"`
}

// queue runs jobs using a batch system's commands.
type queue struct{ partition string }

func (q *queue) Submit(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	for _, job := range jobs {
		submit := exec.CommandContext(ctx, "queue", "submit", "--once", "--partition="+q.partition,
			"--name="+pool.ID+"/"+job.ID, "--")
		submit.Args = append(submit.Args, pool.Command...)
		submit.Env = os.Environ()

		for _, variables := range []map[string]string{pool.Env, job.Env} { // the batch system passes these to the job
			for name, value := range variables {
				submit.Env = append(submit.Env, name+"="+value)
			}
		}

		if err := submit.Run(); err != nil {
			return err
		}
	}

	return nil
}

func (q *queue) List(ctx context.Context, pool string) (jobs []clustermanager.JobStatus, err error) {
	out, err := exec.CommandContext(ctx, "queue", "list", "--name="+pool+"/*").Output()
	for line := range strings.Lines(string(out)) { // such as "job-1 running"
		id, state, _ := strings.Cut(strings.TrimSpace(line), " ")
		jobs = append(jobs, clustermanager.JobStatus{ID: id, State: clustermanager.JobState(state)})
	}
	return jobs, err
}

func (q *queue) Cancel(ctx context.Context, pool string, ids []string, grace time.Duration) error {
	var errs []error
	for _, id := range ids {
		errs = append(errs, exec.CommandContext(ctx, "queue", "cancel", "--grace="+grace.String(), pool+"/"+id).Run())
	}
	return errors.Join(errs...)
}

// This example is the main function of a batch system plugin. Its executable is named
// gdask-plugin-cluster-queue.
func Example() {
	sdk.Serve(clustermanager.New("queue", func(c *config) (*queue, error) { return &queue{c.Partition}, nil }, clustermanager.Version("1.0.0")))
}
