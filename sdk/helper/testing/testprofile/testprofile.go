// Package testprofile holds the settings that tests of real processes share. They are in
// profile.json, which testprofile.py reads for the Python tests:
//
//   - policies turns off background work that races with assertions. A test of such a policy
//     turns it back on.
//   - timeout_seconds lists gdask's liveness timeouts.
//   - patience_seconds is how long a test waits for an event.
//
// On a slow machine, GDASK_TEST_TIME_SCALE=3 triples the timeouts and the tests' deadlines.
package testprofile

import (
	"cmp"
	_ "embed" // for profile.json
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	scaleVariable = "GDASK_TEST_TIME_SCALE"
	maxScale      = 1000
	pollInterval  = 10 * time.Millisecond
)

//go:embed profile.json
var profileJSON []byte

type profile struct {
	Policies       map[string]string `json:"policies"`
	TimeoutSeconds map[string]int    `json:"timeout_seconds"`
	WaitSeconds    int               `json:"patience_seconds"`
}

var load = sync.OnceValue(func() profile {
	var p profile
	check(json.Unmarshal(profileJSON, &p))
	return p
})

// policiesEnabled is true during a test that has called EnablePolicies.
var policiesEnabled atomic.Bool

func check(err error) {
	if err != nil {
		panic(fmt.Sprint("testprofile: ", err)) //nolint:forbidigo // there is no test to fail during initialization
	}
}

func timeScale() float64 {
	text := cmp.Or(os.Getenv(scaleVariable), "1")
	scale, err := strconv.ParseFloat(text, 64)
	if err != nil || !(scale >= 1 && scale <= maxScale) {
		check(fmt.Errorf("invalid %s %q: use a number from 1 to %d", scaleVariable, text, maxScale))
	}
	return scale
}

// Scale multiplies a deadline by GDASK_TEST_TIME_SCALE.
func Scale(d time.Duration) time.Duration { return time.Duration(float64(d) * timeScale()) }

// WaitTimeout returns how long a test waits for an event.
func WaitTimeout() time.Duration { return Scale(time.Duration(load().WaitSeconds) * time.Second) }

// variables returns the profile's environment variables. It leaves out the timeouts unless
// they are scaled, so that tests normally cover gdask's defaults.
func variables() map[string]string {
	settings := map[string]string{}
	if !policiesEnabled.Load() {
		maps.Copy(settings, load().Policies)
	}
	if timeScale() == 1 {
		return settings
	}

	for name, seconds := range load().TimeoutSeconds {
		settings[name] = fmt.Sprintf("%.0fs", float64(seconds)*timeScale())
	}
	return settings
}

// Environ returns the profile in the format of [os.Environ].
func Environ() []string {
	var environ []string
	for name, value := range variables() {
		environ = append(environ, name+"="+value)
	}
	slices.Sort(environ)
	return environ
}

// Use adds the profile to this process's environment. Call it in TestMain, after the code
// that runs in child processes.
func Use() {
	for name, value := range variables() {
		check(os.Setenv(name, value))
	}
}

// EnablePolicies turns the background policies back on for one test, which cannot be parallel.
func EnablePolicies(t testing.TB) {
	t.Helper()
	policiesEnabled.Store(true)
	t.Cleanup(func() { policiesEnabled.Store(false) })

	for name := range load().Policies {
		t.Setenv(name, "") // restores the value after the test
		check(os.Unsetenv(name))
	}
}

// Eventually polls until condition is true, and fails the test after [WaitTimeout]. Use it for
// changes that send no event.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()

	deadline := time.Now().Add(WaitTimeout())
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting for: %s", WaitTimeout(), what)
		}
		<-time.After(pollInterval)
	}
}
