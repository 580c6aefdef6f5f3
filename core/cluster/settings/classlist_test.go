package settings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/helper/field"
)

func TestClassList_Forms(t *testing.T) {
	for _, value := range []string{"[Audit, my.Cache]", "audit,my.Cache", "audit, my.Cache"} {
		s, err := Load(config.Sources{Env: []string{"GDASK_WORKER_CLASS=" + value}})
		inFile := options(t, "pools: {a: {version: {audit: 1.10}, worker-class: '"+strings.Trim(value, "[]")+"'}}").Pools[0]
		if err != nil || s.Options.WorkerClass != "audit,my.Cache" || inFile.WorkerClass != "audit,my.Cache" || inFile.Version != "audit=1.10" {
			t.Errorf("%s is %q and %+v, %v", value, s.Options.WorkerClass, inFile, err)
		}
	}
}

func TestClassList_SettingsAreKeyedByClass(t *testing.T) {
	file := write(t, "c.yaml", `worker-class: [audit, my.Cache]
worker-config:
  my.Cache:
    size: 2
  size: 3
worker-secrets:
  audit:
    password: {env: PASSWORD}
pools:
  a:
    version: 1.2
    config: {cache: {size: 4}}
`)
	s, err := Load(config.Sources{Files: []string{file}})
	classes := s.Options.Plugins.Classes
	if fmt.Sprint(classes["my.Cache"].Config) != "map[size:2]" || len(classes["audit"].Config) != 1 {
		t.Errorf("classes %+v", classes)
	}

	got := fmt.Sprint(err, s.Explain(s.Options.ResolvePools()),
		s.Explain(field.Errorf("%s", field.Name("Plugins.Classes[my.Cache].Config.size"))),
		s.Explain(field.Errorf("%s", field.Name("Plugins.Classes[audit].Config.password"))))
	for _, want := range []string{
		"c.yaml:4: worker-config.my.Cache.size",
		"c.yaml:5: worker-config.size: with the worker classes audit,my.Cache",
		"c.yaml:8: worker-secrets.audit.password",
		"c.yaml:11: pools.a.version is 1.2, but",
		"c.yaml:12: pools.a.config.cache: with the worker classes",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

func TestClassName_LongList(t *testing.T) {
	_, err := className(strings.Repeat("unknown,", 14_999) + "last")
	if err == nil || !strings.Contains(err.Error(), "15000 worker classes") || len(err.Error()) > 300 {
		t.Errorf("got %.400v", err)
	}
}
