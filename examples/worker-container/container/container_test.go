//go:build unix

package container

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
)

func TestMain(m *testing.M) { cluster.RunTests(m) }

// docker is a fake Docker CLI. It passes the command only the environment variables that the
// options name, and logs the containers that it starts and removes. It fails unless the working
// directory, or else the socket and the executable, are mounted.
const docker = `#!/bin/sh
test "$1 $2" = "rm --force" && exec echo "rm $3" >>"$0.log"
test "$1" = run || exit 125
shift
variables= volumes=
while :; do
	case $1 in
	--env=GDASK_PROGRAM_* | --env=GDASK_THREADS | --env=BUCKET) variables="$variables ${1#--env=}=$(printenv "${1#--env=}")" ;;
	--name=*) echo "run ${1#--name=}" >"$0.log" ;;
	--env=PATH) exit 125 ;;
	--workdir=*) workdir=${1#--workdir=} ;;
	--volume=*) volumes="$volumes ${1#--volume=} " ;;
	--*) ;;
	*) break ;;
	esac
	shift
done
image=$1
shift
case $volumes in *" $workdir:$workdir "*) exec env -i $variables IMAGE="$image" "$@" ;; esac
socket=$(dirname "$GDASK_PROGRAM_SOCKET")
case $volumes in *" $socket:$socket "*) ;; *) echo "the container has no socket" >&2; exit 125 ;; esac
case $volumes in *" $1:$1:ro "*) ;; *) echo "the container has no $1" >&2; exit 127 ;; esac
exec env -i $variables IMAGE="$image" "$@"
`

var environment = gdask.Func[[]string]("environment", func(names ...string) (values []string) {
	for _, name := range names {
		values = append(values, os.Getenv(name))
	}
	return values
})

func TestContainer_RunsFunctionsAndCommands(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "docker"), []byte(docker), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	t.Setenv("BUCKET", "reports")
	allowed := t.TempDir()
	config := map[string]any{"image": "example/models:3", "directories": []string{allowed}}

	client, err := gdask.NewClient(t.Context(), cluster.LocalOptions{
		WorkerClass: "container",
		Workers:     1,
		Threads:     1,
		Plugins: cluster.PluginSettings{
			Dirs:    []string{filepath.Dir(conformance.Build(t, "..", "container"))},
			Classes: map[string]cluster.ClassSettings{"container": {Config: config}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	got, err := environment.Submit(client, "IMAGE", "PATH", "BUCKET").Result(t.Context())
	if err != nil || len(got) != 3 || got[0] != "example/models:3" || got[1] != "" || got[2] != "reports" {
		t.Errorf("the image, PATH and BUCKET in the container are %q, %v", got, err)
	}

	command := gdask.Command{
		Args: []any{"/bin/sh", "-c", "echo $IMAGE $GDASK_THREADS"},
		Dir:  allowed,
		Env:  map[string]string{"PATH": "/absent"},
	}
	if out, err := command.Submit(client).Result(t.Context()); err != nil || string(out.Stdout) != "example/models:3 1\n" {
		t.Errorf("the command printed %q, %v", out.Stdout, err)
	}

	checkConfinement(t, client, allowed)

	// Opening the pipe waits until the command runs. Closing the cluster then cancels it.
	pipe := filepath.Join(allowed, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}

	slow := gdask.Command{Args: []any{"/bin/sh", "-c", ": >pipe; exec /bin/sleep 600"}, Dir: allowed}.Submit(client)
	defer slow.Release()

	if _, err := os.ReadFile(pipe); err != nil {
		t.Fatal(err)
	}
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}

	log, err := os.ReadFile(filepath.Join(bin, "docker.log"))
	_, name, _ := strings.Cut(string(log), "run ")
	name, _, _ = strings.Cut(name, "\n")
	if err != nil || name == "" || !strings.HasSuffix(string(log), "rm "+name+"\n") {
		t.Errorf("the container was not removed: %q, %v", log, err)
	}
}

func checkConfinement(t *testing.T, client *gdask.Client, allowed string) {
	t.Helper()

	outside := t.TempDir()
	for link, target := range map[string]string{"link": outside, "dangling": outside + "/missing"} {
		if err := os.Symlink(target, filepath.Join(allowed, link)); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		command gdask.Command
		refusal string
	}{
		{gdask.Command{Dir: allowed, Stdout: "new/out", Stderr: "/dev/stdout", Stdin: os.DevNull}, ""},
		{gdask.Command{Dir: outside}, "outside the directories"},
		{gdask.Command{Dir: allowed + "/link"}, "outside the directories"},
		{gdask.Command{Dir: allowed, Stdin: outside + "/in"}, "outside the directories"},
		{gdask.Command{Dir: allowed, Stdout: "link/new/out"}, "outside the directories"},
		{gdask.Command{Dir: allowed, Stderr: "link/../out"}, "outside the directories"},
		{gdask.Command{Dir: allowed, Stdout: "dangling"}, "no such file"},
		{gdask.Command{Dir: allowed, Stdout: "absent/../link/out"}, "no such file"},
	} {
		c.command.Args = []any{"/bin/sh", "-c", ":"}
		_, err := c.command.Submit(client).Result(t.Context())
		if (err != nil) != (c.refusal != "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%+v: got %v, want %q", c.command, err, c.refusal)
		}
	}

	if files, err := os.ReadDir(outside); len(files) > 0 || err != nil {
		t.Errorf("commands created %v, %v", files, err)
	}
}
