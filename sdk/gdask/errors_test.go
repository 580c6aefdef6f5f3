package gdask

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// go doc does not show the fields of an aliased type, so the doc comments must list them.
func TestAliases_FieldsDocumented(t *testing.T) {
	var source string
	for _, file := range []string{"errors.go", "topics.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		source += string(text)
	}

	for name, alias := range map[string]reflect.Type{
		"TaskError":             reflect.TypeFor[TaskError](),
		"KilledWorkerError":     reflect.TypeFor[KilledWorkerError](),
		"WorkerDeath":           reflect.TypeFor[WorkerDeath](),
		"CancelledError":        reflect.TypeFor[CancelledError](),
		"FuturesCancelledError": reflect.TypeFor[FuturesCancelledError](),
		"ConnectionError":       reflect.TypeFor[ConnectionError](),
		"ActorLostError":        reflect.TypeFor[ActorLostError](),
		"ActorCallError":        reflect.TypeFor[ActorCallError](),
		"CopiesError":           reflect.TypeFor[CopiesError](),
		"TopicEvent":            reflect.TypeFor[TopicEvent](),
	} {
		_, comment, _ := strings.Cut(source, "\n// "+name+" ")
		comment, _, _ = strings.Cut(comment, "\ntype ")
		for f := range alias.Fields() {
			typ := strings.NewReplacer("client.", "", "wire.WorkerDeath", "WorkerDeath").Replace(f.Type.String())
			if f.IsExported() && !regexp.MustCompile(`//\t`+f.Name+` +`+regexp.QuoteMeta(typ)+`( |\n|$)`).MatchString(comment) {
				t.Errorf("the comment of %s has no line for its field: %s %s", name, f.Name, typ)
			}
		}
	}
}
