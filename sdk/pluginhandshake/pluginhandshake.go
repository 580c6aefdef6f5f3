// Package pluginhandshake defines what a plugin process and its parent must agree on
// before the first gRPC call: environment variables, file names and versions. Plugin
// authors only need it to write a plugin without the SDK, or to start plugins themselves.
//
// The handshake between schedulers, workers and clients is in sdk/wire.
package pluginhandshake

import (
	"os"
	"runtime"

	"github.com/hashicorp/go-plugin"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
)

// Environment variables set by a plugin's parent process.
const (
	// CookieEnv holds the plugin kind that the parent expects. A plugin started without
	// it prints a description of itself and exits with code 2.
	CookieEnv = process.PluginEnv // GDASK_PLUGIN

	// NameEnv holds the name of the class to serve, for a program that re-executes itself
	// as a plugin.
	NameEnv = process.PluginNameEnv // GDASK_PLUGIN_NAME

	// LifelineEnv holds the number of a file descriptor that reaches EOF when the parent exits.
	LifelineEnv = process.LifelineEnv // GDASK_LIFELINE

	// ExecFDEnv holds the number of the file descriptor that the plugin was executed
	// from. The plugin should close it.
	ExecFDEnv = process.ExecFDEnv // GDASK_EXEC_FD

	// RunDirEnv holds the path of the process's private directory.
	RunDirEnv = process.RunDirEnv // GDASK_RUN_DIR
)

// LockSuffix is the file name suffix of a lock file. The lock file sits next to the
// parent's run directory, which contains the directories of its plugins.
const LockSuffix = process.LockSuffix

// Plugin kinds.
const (
	KindWorker    = "worker"
	KindComm      = "comm"
	KindCluster   = "cluster"
	KindGraph     = "graph"
	KindAdmission = "admission"
)

// Bootstrap is the version of the protocol that precedes the first gRPC call. The gRPC
// services are versioned separately, in their names.
const Bootstrap = 1

// gRPC service names.
const (
	PluginV1    = "gdask.plugin.v1.Plugin"
	WorkerV1    = "gdask.worker.v1.Worker"
	LayerV1     = "gdask.worker.v1.Layer"
	CommV1      = "gdask.comm.v1.Comm"
	ClusterV1   = "gdask.cluster.v1.Cluster"
	AdmissionV1 = "gdask.admission.v1.Admission"
)

// MaxMessage is the size in bytes of the largest gRPC message that a plugin accepts. Task
// data is not sent over gRPC.
const MaxMessage = 16 << 20

// Config returns the go-plugin handshake configuration for a plugin kind.
func Config(kind string) plugin.HandshakeConfig {
	return plugin.HandshakeConfig{MagicCookieKey: CookieEnv, MagicCookieValue: kind}
}

// Requested reports whether this program was started as a plugin or asked to describe
// itself, and returns the requested kind. Programs that have other uses should check it,
// since a configuration may name them as a plugin.
func Requested() (kind string, ok bool) {
	// A plugin's subprocesses inherit CookieEnv, but not the lifeline.
	kind = os.Getenv(CookieEnv)
	describe := len(os.Args) == 2 && os.Args[1] == "describe"
	return kind, kind != "" && (describe || os.Getenv(LifelineEnv) != "")
}

const maxNameLength = 63

var namePattern = lazyregexp.New(`^[a-z][a-z0-9-]*$`)

// ValidName reports whether name is a valid plugin name, matching ^[a-z][a-z0-9-]{0,62}$.
func ValidName(name string) bool {
	return len(name) <= maxNameLength && namePattern().MatchString(name)
}

// BinaryName returns the file name of an external plugin: gdask-plugin-<kind>-<name>,
// with ".exe" on Windows.
func BinaryName(kind, name string) string {
	base := BinaryPrefix(kind) + name
	if runtime.GOOS == "windows" {
		base += ".exe"
	}
	return base
}

// BinaryPrefix returns the file name prefix of all external plugins of the given kind.
func BinaryPrefix(kind string) string { return "gdask-plugin-" + kind + "-" }
