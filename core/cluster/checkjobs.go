package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/field"
)

// CheckJobs asks each pool's cluster manager whether its backend would accept the pool's
// jobs, without starting any. Warnings from the managers are returned in notes.
func CheckJobs(ctx context.Context, o LocalOptions) (notes []error, err error) {
	set, err := unappliedPlugins(o) //nolint:contextcheck // requests carry their own contexts
	if err != nil {
		return nil, err
	}

	var errs []error
	for _, s := range set.pools {
		if s.isLocal() {
			continue
		}

		err := set.checkJobs(ctx, &s)
		if err == nil {
			continue
		}

		_, isWarning := errors.AsType[clustermanager.Warning](err)
		err = field.Errorf("%s: %w", s.field("Manager"), err)
		if isWarning {
			notes = append(notes, err)
		} else {
			errs = append(errs, err)
		}
	}

	errs = append(errs, set.close(ctx))
	return notes, errors.Join(errs...)
}

func (set *pluginSet) checkJobs(ctx context.Context, s *poolSettings) error {
	m, err := set.managers.Manager(ctx, s.Manager)
	if err != nil {
		return err
	}

	checker, ok := m.(clustermanager.Checker)
	if !ok {
		return nil
	}

	s.worker.Scheduler = set.options.Scheduler.Listen[0]
	o := jobOptionsOf(s, s.forJobs(set.options))
	jobs, err := o.pool("gdask-check", s.Name, s.TimeLimit)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeoutCause(ctx, managerTimeout, fmt.Errorf("no response within %v", managerTimeout))
	defer cancel()

	err = within(ctx, func() error { return checker.Check(ctx, jobs) })
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
