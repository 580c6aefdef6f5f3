//go:build !race

package cluster

// raceDetector reports whether the race detector is enabled.
const raceDetector = false
