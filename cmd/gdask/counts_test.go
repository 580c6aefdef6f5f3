package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/worker"
)

// steppedJobs maps a job's name to the channel from which each of its tasks takes its turn to finish.
var steppedJobs sync.Map

var stepped = gdask.Func[int]("cmdtest.stepped", func(ctx context.Context, job string, fails bool, _ int) (int, error) {
	turns, _ := steppedJobs.Load(job)
	select {
	case <-turns.(chan struct{}):
	case <-ctx.Done():
	}
	if fails {
		return 0, errors.New("expected")
	}
	return 1, nil
})

// Tasks finish one at a time, and the displays are read in between, without waiting for the cluster to settle.
func TestDisplays_CountsAddUpOnRandomJobs(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkRandomJob(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func checkRandomJob(t *testing.T, random *rand.Rand) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	threads := 1 + random.IntN(3)
	options := cluster.LocalOptions{Workers: 2, Threads: threads, WorkerClass: worker.Threadpool}
	options.Logger = hclog.NewNullLogger()
	options.Scheduler.Listen = []string{"tcp://127.0.0.1:0"}
	local, err := cluster.Local(ctx, options)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = local.Close() }()

	turns := make(chan struct{})
	steppedJobs.Store(t.Name(), turns)
	defer close(turns)

	// Restricted tasks are assigned at once, so the workers hold more than they can run.
	prefixes := []int{3, 200}[random.IntN(2)] // the status lists fewer than 200
	runs := 0
	var client *gdask.Client
	var held []*gdask.Future[int]
	for program := range 3 {
		if client, err = gdask.NewClient(ctx, local); err != nil {
			t.Fatal(err)
		}
		defer func(c *gdask.Client) { _ = c.Close() }(client)

		for i := range 25 {
			prefix := random.IntN(prefixes)
			o := gdask.Options{Key: fmt.Sprintf("job%c%c-%d", 'a'+prefix/26, 'a'+prefix%26, 100*program+i), Threads: 1 + random.IntN(threads)}
			if random.IntN(2) == 0 {
				o.Workers = []string{fmt.Sprint(random.IntN(2))}
			}

			f := stepped.With(o).Submit(client, t.Name(), random.IntN(4) == 0, 0)
			held = append(held, f)
			runs++
			if random.IntN(4) == 0 { // a dependent, which errs without a run if f does
				held = append(held, stepped.Submit(client, t.Name(), false, f))
			}
		}
	}

	env := environ(t)
	for range runs {
		s, err := client.Admin().Status(ctx)
		if err != nil {
			t.Fatal(err)
		}
		checkCounts(t, s)
		top := command(t, env, "top", s.Address)
		top.want(t, exitOK, "PROCESSING")
		checkTopColumns(t, top.out)

		select {
		case turns <- struct{}{}:
		case <-ctx.Done():
			t.Fatalf("no task is running: %+v", s)
		}
	}
	runtime.KeepAlive(held) // the client cancels the tasks of futures that are collected
}

func checkCounts(t *testing.T, s *status.Cluster) {
	t.Helper()

	var running, processing, assigned, room, inUse int
	for _, p := range s.Prefixes {
		running += p.Progress.Running
		processing += p.Tasks["processing"]
		if c := p.Progress; c.Running > p.Tasks["processing"] || c.Tasks != c.Done+c.Erred+p.Tasks.Unfinished() {
			t.Errorf("prefix %s has the progress %+v and the states %v", p.Name, c, p.Tasks)
		}
	}
	for _, w := range s.Workers {
		assigned += w.Processing
		room += min(w.Processing, w.Threads)
	}

	queued := 0
	for _, p := range s.Programs {
		inUse += p.Threads
		queued += p.Queued
	}

	w := s.Work
	for claim, holds := range map[string]bool{
		"the workers hold the processing tasks":      assigned == s.Tasks["processing"],
		"the prefixes hold the running tasks":        running == w.Running || (running < w.Running && processing < assigned),
		"each running task has its worker's thread":  w.Running <= room && (w.Running > 0) == (assigned > 0),
		"the programs use only threads that exist":   w.Running <= inUse && inUse <= s.Threads,
		"the programs hold the unfinished tasks":     w.Running+queued == s.Tasks.Unfinished(),
		"the work is done, failed or yet to be done": w.Tasks == w.Done+w.Erred+s.Tasks.Unfinished(),
	} {
		if !holds {
			t.Fatalf("it is false that %s: %+v", claim, s)
		}
	}
}

// checkTopColumns compares the sums of the prefix table's columns with the header.
func checkTopColumns(t *testing.T, screen string) {
	t.Helper()

	number := func(pattern, text string) int {
		found := append(regexp.MustCompile(pattern).FindStringSubmatch(text), "", "")
		n, _ := strconv.Atoi(found[1]) // zeros are omitted
		return n
	}

	header, _, _ := strings.Cut(screen, "\n\n")
	_, table, _ := strings.Cut(screen, "LONGEST\n")
	table, _, _ = strings.Cut(table, "\n\n")

	var sums [5]int
	for line := range strings.Lines(table) {
		cells := regexp.MustCompile(`  +`).Split(line, -1)
		sums[0] += number(`^(\d+) of`, cells[1])
		sums[1] += number(`of (\d+)`, cells[1])
		sums[2] += number(`(\d+) failed`, cells[1])
		sums[3] += number(`(\d+)`, cells[2])
		sums[4] += number(`(\d+)`, cells[3])
	}

	want := [5]int{
		number(`Progress: .* (\d+) of`, header), number(`Progress: .* of (\d+)`, header), number(`Progress: .* (\d+) failed`, header),
		number(`Tasks: .* (\d+) processing`, header), number(`Tasks: .* (\d+) erred`, header),
	}
	if sums != want {
		t.Fatalf("the columns add up to %v, not %v:\n%s", sums, want, screen)
	}
}
