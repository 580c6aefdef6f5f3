package doctest_test

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/worker"
)

// go doc shows no fields for an alias, so its comment lists them.
func TestAliases_DocumentTheirFields(t *testing.T) {
	for file, values := range map[string][]any{
		"core/scheduler/scheduler.go": {scheduler.Options{}, scheduler.Programs{}},
		"sdk/worker/options.go":       {worker.StartOptions{}, worker.Options{}, worker.Layer{}, worker.Memory{}, worker.Tuning{}},
	} {
		source, err := os.ReadFile("../../../" + file)
		if err != nil {
			t.Fatal(err)
		}

		for _, v := range values {
			typ := reflect.TypeOf(v)
			var got, want []string
			for f := range typ.Fields() {
				if f.IsExported() {
					want = append(want, f.Name)
				}
			}

			listing := regexp.MustCompile(fmt.Sprintf(`(//\t.*\n)*type %s = `, typ.Name())).Find(source)
			for _, match := range regexp.MustCompile(`//\t(\w+)`).FindAllSubmatch(listing, -1) {
				got = append(got, string(match[1]))
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s lists the fields %v of %s, want %v", file, got, typ.Name(), want)
			}
		}
	}
}
