// Package schedulertest applies the test profile to clusters that are configured with Go
// options, which ignore the environment. See package testprofile.
package schedulertest

import (
	"cmp"
	"os"
	"time"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// ApplyProfile copies the settings that testprofile.Use put in the environment to the
// options. It keeps the timeouts that the test has set.
func ApplyProfile(s *scheduler.Options, w *options.Options) {
	config := *cmp.Or(s.State, scheduler.DefaultOptions().State)
	setPolicy(&config.WorkStealing, "GDASK_DISTRIBUTED__SCHEDULER__WORK_STEALING")
	setPolicy(&config.MemoryManager.Start, "GDASK_DISTRIBUTED__SCHEDULER__ACTIVE_MEMORY_MANAGER__START")
	s.State = &config

	setTimeouts("GDASK_DISTRIBUTED__COMM__TIMEOUTS__CONNECT", &s.ConnectTimeout, &w.Tuning.ConnectTimeout)
	setTimeouts("GDASK_SCHEDULER__CLIENT_GRACE", &s.ClientGrace)

	// RequestTimeout and ClientTTL have no key, and the same default as this one.
	setTimeouts("GDASK_DISTRIBUTED__COMM__TIMEOUTS__TCP", &s.Wire.WriteTimeout, &w.Tuning.PeerTimeout,
		&s.RequestTimeout, &s.ClientTTL)
}

func setPolicy(enabled *bool, variable string) {
	if os.Getenv(variable) == "false" {
		*enabled = false
	}
}

func setTimeouts(variable string, timeouts ...*time.Duration) {
	scaled, _ := time.ParseDuration(os.Getenv(variable)) // zero, the default, if it is not set
	for _, timeout := range timeouts {
		*timeout = cmp.Or(*timeout, scaled)
	}
}
