package command

import (
	"slices"
	"strings"
	"testing"
)

func TestEnvironment_Precedence(t *testing.T) {
	for name, value := range map[string]string{
		"T_WORKER":              "worker",
		"T_SUBMITTER":           "worker",
		"T_OVERLAY":             "worker",
		"OMP_NUM_THREADS":       "1",
		"MKL_NUM_THREADS":       "1",
		"OPENBLAS_NUM_THREADS":  "3",
		"GDASK_TOKEN":           "x",
		"GDASK_SECURITY__TOKEN": "x",
		"GDASK_PLUGIN":          "x",
		"PLUGIN_MIN_PORT":       "x",
		"DASK_DISTRIBUTED__COMM__TLS__WORKER__KEY": "x",
	} {
		t.Setenv(name, value)
	}

	e := &Environments{Defaults: map[string]string{"T_DEFAULT": "default", "T_WORKER": "default", "GDASK_PASSWORD": "x"}}
	check := func(submitted, want string, overlays ...map[string]string) {
		t.Helper()

		var c Command
		err := e.Apply(&c, []byte(submitted), 4, overlays...)
		all := slices.DeleteFunc(c.Environment, func(v string) bool {
			return !strings.HasPrefix(v, "T_") && !strings.Contains(v, "_NUM_THREADS=") && !strings.HasSuffix(v, "=x")
		})
		if got := strings.Join(all, " "); err != nil || got != want {
			t.Errorf("got %q, %v\nwant %q", got, err, want)
		}
	}

	check("T_SUBMITTER=a=\xff\x00T_OVERLAY=submitter\x00MKL_NUM_THREADS=1\x00",
		"MKL_NUM_THREADS=1 OMP_NUM_THREADS=4 OPENBLAS_NUM_THREADS=3 T_DEFAULT=default T_OVERLAY=last T_SUBMITTER=a=\xff T_WORKER=worker",
		map[string]string{"T_OVERLAY": "first"}, map[string]string{"T_OVERLAY": "last"})

	const rest = " OPENBLAS_NUM_THREADS=3 T_DEFAULT=default T_OVERLAY=worker T_SUBMITTER=worker T_WORKER="
	check("", "MKL_NUM_THREADS=4 OMP_NUM_THREADS=2"+rest+"worker", map[string]string{"OMP_NUM_THREADS": "2"})

	t.Setenv("T_WORKER", "changed")
	check("", "MKL_NUM_THREADS=4 OMP_NUM_THREADS=4"+rest+"changed")
}
