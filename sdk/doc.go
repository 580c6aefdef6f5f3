// Package sdk is the entry point for gdask plugins. A plugin is an executable whose main
// function calls [Serve]. The following complete plugin implements a worker class that
// prints the name of each function it runs:
//
//	type announced struct {
//		Prefix string `json:"prefix" default:"running" doc:"prefix for each line"`
//	}
//
//	func (a *announced) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
//		fmt.Println(a.Prefix, t.Function())
//		return t.Run(ctx)
//	}
//
//	func main() {
//		sdk.Serve(worker.New("announced", func(a *announced) (worker.Executor, error) { return a, nil }))
//	}
//
// Run "gdask plugin new announced" to generate a module for it. For guides to writing and
// publishing each kind of plugin, see write-a-worker-class.md, write-a-protocol.md,
// write-a-cluster-manager.md and write-an-admission-plugin.md in core/docs/plugins. The interfaces to
// implement are in packages [worker], [comm], [clustermanager] and [admission].
//
// The lifecycle of a worker plugin is:
//
//  1. gdask starts the executable, and Serve writes a handshake line to stdout. Do not
//     print anything before calling Serve.
//  2. Configure passes the class its configuration.
//  3. StartWorker is called once for each worker. Most plugins run one worker per
//     process.
//  4. The workers receive tasks from the scheduler. The parent process only checks that
//     the plugin is responsive.
//  5. The workers are stopped when the parent requests it, when the parent exits, or on
//     SIGTERM.
//  6. Serve exits the process.
//
// Plugins that do not use worker.New can find the details of steps 2 through 5 in
// [WorkerClass].
package sdk

import "github.com/gdask/gdask/sdk/helper/buildid"

// Version is the version that the SDK reports if it was not built from a tag. For a program's actual version, call
// Version in package gdask. Both are informational only: compatibility between a plugin
// and gdask is determined by the services that the plugin lists.
const Version = buildid.Untagged
