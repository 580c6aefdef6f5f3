//go:build unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
)

func TestPlugin_DistributionAndUpgrade(t *testing.T) {
	hosts := sshtest.Start(t, 1)
	env := environ(t)
	t.Setenv("HOME", homeOf(env)) // clusters read the real environment

	connectOptions, err := json.Marshal(hosts.Options)
	if err != nil {
		t.Fatal(err)
	}

	file := write(t, "cluster.yaml", fmt.Sprintf(`
worker-class: demo
cluster: {threads-per-worker: 1}
programs: {senders: nobody}
pools: {far: {manager: ssh, n-workers: 1}, near: {n-workers: 1}}
plugins:
  strict: true
  worker: {demo: {restart: {policy: never}}}
  cluster: {ssh: {config: {hosts: [%q], connect-options: %s}}}
`, hosts.Names[0], connectOptions))

	install := func(version string) {
		t.Helper()
		command(t, env, "--config", file, "plugin", "install", write(t, "p", pluginText(t, version))).want(t, exitOK)
	}
	install("1.0.0")
	r := begin(t, env, "--config", file, "--security", "--dashboard-address=none")
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "Interrupt (Ctrl-C)")
	ctx, cancel := context.WithTimeout(t.Context(), 5*testTimeout)
	defer cancel()

	c := connect(t, ctx, address)
	defer func() { _ = c.Close() }()

	wantVersion := func(want string) {
		t.Helper()
		s, err := c.Admin().Status(ctx)
		if err != nil || len(s.Workers) != 2 || s.Workers[0].ClassVersion != want || s.Workers[1].ClassVersion != want {
			t.Fatalf("want two workers of version %s: %+v, %v", want, s.Workers, err)
		}
	}
	wantVersion("1.0.0")

	data, err := gdask.Scatter(ctx, c, []int{1, 2, 3, 4}, gdask.ScatterOptions{}) // cannot be recomputed
	if err != nil {
		t.Fatal(err)
	}

	install("1.1.0")
	command(t, env, "restart", "--rolling", address).want(t, exitOK)
	wantVersion("1.1.0")
	if got, err := gdask.Gather(ctx, data); err != nil || fmt.Sprint(got) != "[1 2 3 4]" {
		t.Errorf("results after the upgrade: %v, %v", got, err)
	}

	if err := os.WriteFile(installedPath(env), []byte(pluginText(t, "6.6.6")), 0o700); err != nil {
		t.Fatal(err)
	}
	command(t, env, "restart", "--rolling", "--timeout=1h", address, "far-0", "near-0").want(t, exitFailed,
		"worker far-0 did not come back", "stopped before restarting the remaining workers: near-0")
	_ = c.Close()
	r.close(t)
}

func TestPluginInstall_KeepsOtherPlatforms(t *testing.T) {
	const far = "linux/s390x"
	env := environ(t)
	build := write(t, "p", "\x7fELF\x02\x01\x01"+strings.Repeat("\x00", 9)+"\x02\x00\x16\x00\x01"+strings.Repeat("\x00", 100))
	kept := lockfile.BuildPath(filepath.Dir(installedPath(env)), far, "worker", "demo")
	command(t, env, "plugin", "install", "--platform", far, build).want(t, exitFailed,
		"install the plugin for this machine first")
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.0.0"))).want(t, exitOK)
	command(t, env, "plugin", "install", "--platform=s390x", build).want(t, exitUsage, "must be GOOS/GOARCH")
	command(t, env, "plugin", "install", "--platform=linux/riscv64", build).want(t, exitFailed,
		"the file is for linux/s390x, not linux/riscv64")
	command(t, env, "plugin", "install", "--platform", far, build).want(t, exitOK, "installed worker/demo 1.0.0 for "+far, kept)
	command(t, env, "plugin", "install", "--platform", far).want(t, exitOK, "already installed worker/demo 1.0.0 for "+far)

	if err := os.Remove(kept); err != nil {
		t.Fatal(err)
	}

	command(t, env, "plugin", "install", "--platform", far).want(t, exitOK, kept)
	if textOf(t, kept) != textOf(t, build) {
		t.Error("the locked build was not restored")
	}
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.1.0"))).want(t, exitOK,
		"the build of demo for "+far+" is outdated")

	command(t, env, "plugin", "remove", "demo").want(t, exitOK)
	if got := names(t, filepath.Dir(installedPath(env))); got != "" {
		t.Errorf("the plugin directory has %s", got)
	}
}

func TestPlugin_MultiFileScriptUsesCmd(t *testing.T) {
	script := write(t, "p", "#!/bin/sh\n. \"$(dirname \"$0\")/library\"\n")
	command(t, environ(t), "plugin", "install", script).want(t, exitFailed, "leave it in place and set plugins.KIND.NAME.cmd")
}
