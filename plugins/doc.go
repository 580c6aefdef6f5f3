// Package plugins finds and starts plugins by name. There is one type for each plugin
// kind:
//
//   - [WorkerClasses] starts workers of a given class.
//   - [CommPlugins] provides comm protocols. Their processes are shared by all of a
//     user's programs; see package commplugin.
//   - [ClusterManagers] provides the managers that start workers elsewhere.
//   - [AdmissionPlugins] runs the plugins that decide what a scheduler accepts.
//
// All of them use a launcher, which finds the plugins of one kind and derives their launch
// parameters from the settings. Built-in classes can run in this process or in a separate
// one. External plugins always run in a separate process.
//
// WorkerClasses.startProcess shows the lifecycle of a plugin process:
//
//  1. Find: package catalog resolves the name to a built-in class or an executable, and rejects
//     files that other users could have modified. In a job, the cluster chooses the file; see
//     [WorkerClasses.JoinCluster].
//  2. Check: launchSpec enforces the configured checksum policy and selects the environment
//     variables that the process may see. Its tasks get the others in step 5.
//  3. Launch: package launch executes the file and connects to it with go-plugin.
//  4. Configure: the plugin receives its class's configuration.
//  5. Start: package workerplugin asks the plugin to start a worker, which joins the scheduler.
//  6. Supervise: package supervise checks the process's health and repeats steps 3 to 5 after an
//     unexpected exit.
//  7. Stop: the worker's handle asks the supervisor to stop the process, gracefully at first and
//     then with SIGKILL.
//
// A worker with a list of classes has a process for each executable. After step 4, planClasses
// chooses the one that is asked to start the worker, or this program; the others become its layers.
// They are supervised as one.
//
// Package nanny handles the scheduler's requests for such a worker, such as restart.
// Package graphplugin runs the Python graph reader.
package plugins
