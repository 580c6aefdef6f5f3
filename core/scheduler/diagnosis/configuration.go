package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// The codes of the findings that compare what runs with the configuration.
const (
	reloading          = "reloading"
	reloadFailed       = "reload-failed"
	configurationDrift = "configuration-drift"
	mixedVersions      = "mixed-versions"
	undecided          = "admission-undecided"

	// Untested is the code of a version that has finished no task of some runtime.
	Untested = "untested-version"
)

// IsAboutConfiguration reports whether a finding comes from [OfConfiguration] or [Versions.Mismatches].
func IsAboutConfiguration(r status.Reason) bool {
	return slices.Contains([]string{reloading, reloadFailed, configurationDrift, mixedVersions, undecided, Untested}, r.Code)
}

// OfDeployment returns the findings of [OfConfiguration], and mixed versions unless a reload explains them. c may be nil.
func OfDeployment(s *status.Cluster, pools []scaling.Pool, c *status.Configuration) []status.Reason {
	if isReloading(c) {
		return OfConfiguration(c)
	}
	return append(VersionsOf(s, pools).Mismatches(), OfConfiguration(c)...)
}

func isReloading(c *status.Configuration) bool {
	return c != nil && c.Reload != nil && c.Reload.State == status.ReloadRunning
}

// OfConfiguration describes the latest reload, and how the configuration differs from what runs. c may be nil.
func OfConfiguration(c *status.Configuration) (reasons []status.Reason) {
	if c == nil {
		return nil
	}

	for _, p := range c.Plugins {
		if p.Problem != "" {
			reasons = append(reasons, status.NewReason(undecided, status.Problem,
				"admission plugin %v is failing: %v; repair it and reload, or run `gdask reload --previous` if a reload brought it in",
				p.Name, secrets.RedactText(p.Problem)))
		}
	}
	if isReloading(c) {
		return append(reasons, status.NewReason(reloading, status.Note, "a reload is in progress%v", WaitingText(c.Reload)))
	}

	for _, v := range c.Versions {
		if len(v.Untested) > 0 {
			reasons = append(reasons, ofUntested(v))
		}
	}

	if c.Reload != nil && c.Reload.State == status.ReloadFailed {
		cause, _, _ := strings.Cut(c.Reload.Error, "\n")
		cause = strings.TrimSuffix(cause, "; last output:")
		reasons = append(reasons, status.NewReason(reloadFailed, status.Slow, "the last reload failed: %v", cause).
			WithAdvice("Fix or restore the files, and reload again. `gdask history` has the details."))
	}

	drift := func(format string, values ...any) {
		reasons = append(reasons, status.NewReason(configurationDrift, status.Slow, format, values...))
	}
	if c.Problem != "" {
		drift("the configuration has become invalid, and is not what runs: %v", c.Problem)
	}

	subjects := map[bool][]string{}
	for _, change := range c.Changes {
		subjects[change.NeedsRestart] = append(subjects[change.NeedsRestart], change.Subject)
	}

	source := "the configuration"
	if len(c.Files) > 0 {
		source += " (" + strings.Join(c.Files, ", ") + ")"
	}

	if names := slices.Compact(subjects[false]); names != nil && c.Rejected {
		drift("%v differs from what runs in %v, because that version was rejected; repair or restore the files, "+
			"or run `gdask reload` to try it again", source, strings.Join(names, ", "))
	} else if names != nil {
		drift("%v differs from what runs in %v; run `gdask reload` to apply it", source, strings.Join(names, ", "))
	} else if len(c.Outdated) > 0 {
		drift("%v differs from what runs on %v: %v; run `gdask reload` to apply it",
			source, units.Count(len(c.Outdated), "worker"), firstFew(c.Outdated, ", "))
	}
	if names := subjects[true]; names != nil {
		drift("%v differs from what runs in %v; restart the scheduler's process to apply it", source, strings.Join(names, ", "))
	}
	return reasons
}

// ofUntested describes a version that has finished no task of some runtime.
func ofUntested(v status.PoolVersion) status.Reason {
	subject := "the new version of the default pool"
	if v.Pool != "" {
		subject = "the new version of pool " + v.Pool
	}
	if !v.Accepted {
		subject = fmt.Sprintf("the version on %s (%s), which no reload has accepted,", units.Count(len(v.Workers), "worker"), firstFew(v.Workers, ", "))
	}

	var classes []string
	for _, p := range v.Classes {
		classes = append(classes, strings.Join(strings.Fields(fmt.Sprintf("%s %s %.19s", p.Name, p.Version, p.Checksum)), " "))
	}

	r := status.NewReason(Untested, status.Note, "%v is untested for these runtimes: %v", subject, strings.Join(v.Untested, ", "))
	if classes != nil {
		r = r.And(" (%v)", strings.Join(classes, ", "))
	}
	if v.Failures > 0 {
		r.Level = status.Problem
		r = r.And(", and %v failed on it, most recently with: %v; to go back, run `gdask reload --previous`",
			units.Count(v.Failures, "task"), secrets.RedactText(v.Error))
	}
	return r
}

// WaitingText continues a sentence about a reload with what it is waiting for, if anything.
func WaitingText(r *status.Reload) string {
	if len(r.Waiting) == 0 {
		return ""
	}
	return ", and is waiting for " + firstFew(r.Waiting, ", and for ")
}
