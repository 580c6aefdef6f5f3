package kubernetes

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

const (
	// abandonedAfter is the age after which a pool's leftover objects are assumed to
	// belong to a killed cluster. A live cluster removes them much sooner.
	abandonedAfter = time.Hour

	// maxWait is how long a pod may stay pending before another cluster deletes it. If
	// its own cluster is still running, it recreates the pod.
	maxWait = 24 * time.Hour
)

// prunePool deletes the objects that a pool no longer needs: its Secret once no pod is
// pending, and pods that finished a while ago. listedAt is when the pod list was requested.
// Failed deletions are retried on the next call.
func (m *manager) prunePool(ctx context.Context, pool string, listedAt time.Time) {
	select {
	case m.submitting <- struct{}{}: // block pod creation
		defer func() { <-m.submitting }()
	default:
		return
	}

	m.mu.Lock()
	s := m.pool(pool)
	var expired []string
	removeSecret := s.hasSecret && listedAt.After(s.submitted)
	for _, j := range s.jobs {
		if j.status.State != clustermanager.Ended && j.pod.isPending() {
			removeSecret = false
		}
		if j.pod.terminatedBefore(time.Now().Add(-jobRetention)) && j.seen.After(listedAt) {
			expired = append(expired, j.pod.Metadata.Name)
		}
	}
	m.mu.Unlock()

	if removeSecret {
		if err := m.deleteObjects(ctx, "secrets", []string{secretName(pool)}); err == nil {
			m.mu.Lock()
			s.hasSecret = false
			m.mu.Unlock()
		}
	}
	_ = m.deleteObjects(ctx, "pods", expired)
}

// cleanUp removes objects left behind by killed clusters. Anything it fails to remove is
// left for the next cluster.
func (m *manager) cleanUp(ctx context.Context, now time.Time) {
	selector := managedByLabel + "=" + managedByValue
	pods, err := m.getPods(ctx, selector)
	if err != nil {
		return
	}

	names, needed := abandoned(pods, now)
	_ = m.deleteObjects(ctx, "pods", names)

	// The format omits the Secrets' contents.
	const format = `--output=jsonpath={range .items[*]}{.metadata.name} {.metadata.creationTimestamp}{"\n"}{end}`
	out, err := m.config.kubectl(ctx, "", "get", "secrets", "--selector="+selector, format)
	if err != nil {
		return
	}

	var secrets []string
	for line := range strings.Lines(string(out)) {
		name, created, _ := strings.Cut(strings.TrimSpace(line), " ")
		at, err := time.Parse(time.RFC3339, created)
		if err == nil && now.Sub(at) > abandonedAfter && !needed[name] {
			secrets = append(secrets, name)
		}
	}
	_ = m.deleteObjects(ctx, "secrets", secrets)
}

// abandoned returns the names of orphaned pods, and the Secrets that other pods still need.
func abandoned(pods []pod, now time.Time) (names []string, needed map[string]bool) {
	needed = map[string]bool{}

	for _, p := range pods {
		switch {
		case p.terminatedBefore(now.Add(-abandonedAfter)), p.isPending() && p.Metadata.CreationTimestamp.Before(now.Add(-maxWait)):
			names = append(names, p.Metadata.Name)
		case p.isPending():
			needed[secretName(p.Metadata.Labels[poolLabel])] = true
		}
	}
	return names, needed
}

// Close implements clustermanager.Closer. It deletes the pods and Secrets of the pools
// whose jobs have all finished or been cancelled. The others belong to a cluster that is
// restarting.
func (m *manager) Close(ctx context.Context) error {
	m.mu.Lock()
	pools := slices.DeleteFunc(slices.Sorted(maps.Keys(m.pools)), func(id string) bool { return m.pools[id].inUse() })
	var secrets []string
	for _, id := range pools {
		if m.pools[id].hasSecret {
			secrets = append(secrets, secretName(id))
		}
	}
	m.mu.Unlock()

	if len(pools) == 0 {
		return nil
	}

	selector := poolLabel + " in (" + strings.Join(pools, ",") + ")"
	_, podsErr := m.config.kubectl(ctx, "", "delete", "pods", "--wait=false", "--selector="+selector)
	secretsErr := m.deleteObjects(ctx, "secrets", secrets)
	return errors.Join(podsErr, secretsErr)
}
