package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// probeTimeout limits how long a cluster may take to say which batches it has.
const probeTimeout = 5 * time.Second

// choose decides between the background cluster and the user's other clusters on this
// machine, for a command without an address. It prefers, in this order, the cluster with the
// most recent batch that r names, the background cluster if it has unfinished batches, and
// the only other cluster. New batches never go to the cluster of a program or of another job.
func (s *Session) choose(ctx context.Context, r *request) error {
	others := otherClusters(s.readStartupInfo())
	s.searched = "the background cluster"

	job := s.origin().Job
	others = slices.DeleteFunc(others, func(f *schedulerfile.File) bool {
		if !f.Origin.InProgram && f.Origin.Job == job {
			return false
		}

		// Batches that the user sent there on purpose can still be found.
		hasBatches := (s.need != Start || len(r.batches) > 0) && len(s.probe(ctx, f, r.batches)) > 0
		inOtherJob := f.Origin.Job != job
		return !hasBatches || (s.need == Start && inOtherJob)
	})
	if len(others) == 0 {
		return nil
	}

	if r.op == batch.SubmitOp || r.op == runtimesOp {
		if s.flags.selectsWorkers() {
			s.hint = backgroundName
			return nil
		}
	}

	candidates := others // nil stands for the background cluster
	if hasLaunchFile(s.dir) {
		candidates = append([]*schedulerfile.File{nil}, others...)
	}

	var names []string
	for _, f := range candidates {
		names = append(names, nameOf(f))
	}
	s.searched = "cluster " + strings.Join(names, " and in cluster ")

	chosen, found := s.withBatches(ctx, candidates, r.batches)
	if !found && candidates[0] == nil {
		found = slices.ContainsFunc(s.probe(ctx, nil, nil), func(b batch.Summary) bool { return !b.Settled() })
	}

	if !found && r.op == batch.SubmitOp && r.name != "" {
		if err := s.findName(ctx, r); err != nil || s.dir != s.ownDir {
			return err
		}
	}

	switch {
	case found:
	case len(others) == 1:
		chosen = others[0]
	case len(r.batches) > 0 && !r.addsTasks():
		return fmt.Errorf("no cluster has batch %s; looked in %s", strings.Join(r.batches, " and "), s.searched)
	default:
		return &operate.Error{
			Code: operate.ExitUsage,
			Err: fmt.Errorf("multiple clusters are running on this machine; specify one by name "+
				"or address: %s", strings.Join(names, ", ")),
		}
	}

	if len(candidates) > 1 {
		s.hint = nameOf(chosen)
		rest := slices.DeleteFunc(names, func(name string) bool { return name == s.hint })
		s.notef("using cluster %s; to choose another (%s), pass it as the first argument", s.hint, abbreviateNames(rest))
	} else if s.need == Start {
		s.notef("using cluster %s", nameOf(chosen))
	}

	if chosen != nil {
		s.locate = func(ctx context.Context) (*schedulerfile.File, error) {
			return s.flags.program.Locate(ctx, chosen.Address, "")
		}
	}

	return nil
}

// withBatches returns the candidate that has the batches, or that has the most recent ones.
func (s *Session) withBatches(
	ctx context.Context, candidates []*schedulerfile.File, batches []string,
) (chosen *schedulerfile.File, found bool) {
	if len(batches) == 0 || len(candidates) == 1 {
		return nil, false
	}

	var latest time.Time
	for _, f := range candidates {
		if list := s.probe(ctx, f, batches); len(list) > 0 && (!found || list[0].Submitted.After(latest)) {
			chosen = f
			found = true
			latest = list[0].Submitted
		}
	}
	return chosen, found
}

// probe lists batches without starting a cluster. It returns nil on any error.
func (s *Session) probe(ctx context.Context, f *schedulerfile.File, batches []string) []batch.Summary {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	if running := cmp.Or(f, s.findPublished()); running != nil {
		if l, err := s.dial(ctx, running); err == nil {
			defer l.close()

			list, err := l.send.List(ctx, batch.ListRequest{Batches: batches})
			if _, isLost := errors.AsType[lostError](err); !isLost {
				return list
			}
		}
	}
	if f != nil {
		return nil
	}

	// The files also answer for a background cluster that is starting, stopping or too slow.
	list, _ := listStored(context.WithoutCancel(ctx), s.dir, batches)
	return list
}

func nameOf(f *schedulerfile.File) string {
	if f == nil {
		return backgroundName
	}
	return cmp.Or(f.Cluster, f.Address)
}

// otherClusters returns the user's running clusters, except for background clusters. Those of
// other state directories are recognized by their name.
func otherClusters(background *startupInfo) []*schedulerfile.File {
	return slices.DeleteFunc(schedulerfile.Published(), func(f *schedulerfile.File) bool {
		return f.Cluster == backgroundName || (background != nil && f.ID == background.ID)
	})
}
