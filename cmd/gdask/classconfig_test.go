//go:build unix

package main

import (
	"strings"
	"testing"
)

func TestClassConfig_MistakeStopsStartBeforeJobs(t *testing.T) {
	const typo = "\nplugins: {worker: {mark: {config: {hangz: true}}}}"

	for _, text := range []string{
		"cluster: {manager: subprocess, n-workers: 1}" + typo,
		"cluster: {n-workers: 0}" + typo,
		"cluster: {manager: subprocess}\npools: {a: {n-workers: 1, config: {hangz: true}}}",
	} {
		r := newClassUser(t).start("run", "--config", write(t, "c.yaml", text), "--worker-class=mark", "--", "true").result(t)
		r.want(t, exitFailed, "c.yaml:2: ", "config.hangz")
		if strings.Contains(r.err, "job") {
			t.Errorf("a job was submitted:\n%s", r.err)
		}
	}
}

func TestConfigCheck_AcceptsWorkerClass(t *testing.T) {
	u := newClassUser(t)
	u.start("config", "check", "--worker-class=mark").result(t).want(t, exitOK, "valid")
	u.start("config", "check", "--worker-class=mark,mark").result(t).want(t, exitFailed, "listed twice")
}
