package gdask_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/program"
)

func TestPythonProgram_IncludesFiles(t *testing.T) {
	files := fstest.MapFS{
		"py/stats.py":         {Data: []byte("import helpers")},
		"helpers/__init__.py": {Data: []byte("mark 1")},
		"helpers/x.pyc":       {Data: []byte("mark 2")},
		"data.csv":            {Data: []byte("mark 3")},
		"secret":              {Data: []byte("mark 4")},
	}

	id, err := gdask.PythonProgram("py/stats.py", gdask.PythonOptions{Files: files, Include: []string{"helpers", "data.csv"}}).ID()
	must(t, err)
	sources, err := program.Sources(id)

	must(t, err)
	if len(sources) != 1 || sources[0].OS != "" || sources[0].Name != "stats.py" {
		t.Fatalf("clients can send %+v", sources)
	}

	content, err := sources[0].Open()
	must(t, err)
	defer content.Close()

	data, err := io.ReadAll(content)
	must(t, err)

	for text, want := range map[string]bool{
		"import helpers": true,
		"mark 1":         true,
		"mark 2":         false,
		"mark 3":         true,
		"mark 4":         false,
	} {
		if got := bytes.Contains(data, []byte(text)); got != want {
			t.Errorf("%s is there: %v, want %v", text, got, want)
		}
	}
}

func TestPythonProgram_Broken(t *testing.T) {
	c := newClient(t, t.Context(), clusterKinds["threads"])
	for _, p := range []struct{ file, want string }{{"missing.py", "missing.py"}, {"stats.txt", "must end in .py"}} {
		f := gdask.FuncOf[int](gdask.PythonProgram(p.file, gdask.PythonOptions{Files: fstest.MapFS{"stats.txt": {}}}), "f")
		if _, err := f.Submit(c, 1).Result(t.Context()); err == nil || !strings.Contains(err.Error(), p.want) {
			t.Errorf("got %v, want %s", err, p.want)
		}
	}
}
