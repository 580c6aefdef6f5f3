//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
)

func TestMain(m *testing.M) { cluster.RunTests(m) }

// docker is a fake Docker CLI. Like the real one, it passes the command only gdask's
// environment variables named in the options. It fails unless the working directory,
// or else the socket and the executable, are mounted.
const docker = `#!/bin/sh
test "$1" = run || exit 125
shift
variables= volumes=
while :; do
	case $1 in
	--env=GDASK_*) variables="$variables ${1#--env=}=$(printenv "${1#--env=}")" ;;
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

	client, err := gdask.NewClient(t.Context(), cluster.LocalOptions{
		WorkerClass: "container",
		Workers:     1,
		Threads:     1,
		Plugins: plugins.Settings{
			Dirs:    []string{filepath.Dir(conformance.Build(t, ".", "container"))},
			Classes: map[string]plugins.ClassSettings{"container": {Config: map[string]any{"image": "example/models:3"}}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	got, err := environment.Submit(client, "IMAGE", "PATH").Result(t.Context())
	if err != nil || len(got) != 2 || got[0] != "example/models:3" || got[1] != "" {
		t.Errorf("the image and the PATH in the container are %q, %v", got, err)
	}

	command := gdask.Command{
		Args: []any{"/bin/sh", "-c", "echo $IMAGE $GDASK_THREADS"},
		Dir:  t.TempDir(),
		Env:  map[string]string{"PATH": "/absent"},
	}
	if out, err := command.Submit(client).Result(t.Context()); err != nil || string(out.Stdout) != "example/models:3 1\n" {
		t.Errorf("the command printed %q, %v", out.Stdout, err)
	}
}
