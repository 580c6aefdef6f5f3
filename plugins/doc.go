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
//
// # Which files are accepted
//
// A plugin must meet these requirements:
//
//   - No other user can modify the file or its parent directories. On Linux, only the file is
//     checked if the plugin has a checksum.
//   - The name that it reports matches its file name.
//   - No built-in plugin has that name, unless the override key is set.
//   - It is built for this platform, and shares a version of the plugin contract with gdask.
//
// If a file is not executable or others can modify it, gdask uses a copy from a later directory,
// with a warning. A checksum key in the configuration takes precedence over the lock file. To
// replace a running plugin by hand, use install or mv, because cp fails with "Text file busy".
//
// # Downloads
//
// "gdask plugin install" unpacks .zip, .tar, .tar.gz, .tar.bz2, .gz and .bz2 files. Downloads honor
// HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
//
// A URL's user name, password, fragment and query are never printed or locked. The exceptions are
// the query parameters that select a file: ref, ref_type, at, job, version, versionId, generation,
// os, arch, alt=media, raw, inline, download and dl. Percent-encode any /, ?, #, @ or % in a
// password. Passwords can also come from ~/.netrc or the file that NETRC names, whose default entry
// is ignored.
//
// If a lock file contains credentials, gdask uses them and warns. To remove them, install the full
// URL again. Revoke them if the file was shared.
//
// # Other machines and platforms
//
// A job downloads the cluster's worker plugins into ~/.cache/gdask/programs, regardless of
// programs.senders. It runs a local file with another checksum only if the plugin is not pinned,
// and the cluster has no file that can run on the job's machine. Comm plugins are not downloaded,
// but must still match the cluster's pinned checksum.
//
// The lock file holds one checksum for each platform. Builds for other platforms are kept in
// subdirectories such as linux_arm64, and installing from Go source rebuilds them all. If the lock
// file has several plugins, the name of a file passed with --platform must contain
// gdask-plugin-KIND-NAME.
package plugins
