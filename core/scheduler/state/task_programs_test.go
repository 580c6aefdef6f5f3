package state

import (
	"strings"
	"testing"
	"unsafe"

	"github.com/gdask/gdask/sdk/wire"
)

// A task must always run in the program that it was submitted with.
func TestProgram_KeptByTasks(t *testing.T) {
	old, rebuilt := strings.Repeat("a", 64), strings.Repeat("b", 64)
	s := newScript(t)
	s.do(ofBoth("v"))
	s.do(ofBoth("w"))

	other := goDef("y")
	other.Program = rebuilt
	restricted := restricted("z", "v")
	restricted.Runtime = "go"
	s.do(UpdateGraph{Client: "c", Program: old, Tasks: []wire.TaskDef{goDef("x"), other, restricted}, Keys: ks("x", "y", "z")})

	check := func(k, want string) {
		t.Helper()

		for _, w := range []string{"u", "v", "w"} {
			if r := s.runs[w+" "+k]; r != nil && r.Program != want {
				t.Errorf("%s runs in program %.3q on %s, want %.3q", k, r.Program, w, want)
			}
		}
		if i, _ := s.m.Task(wire.StrKey(k)); i.Program != want {
			t.Errorf("%s has program %.3q, want %.3q", k, i.Program, want)
		}
	}
	check("x", old)
	check("y", rebuilt)

	s.do(SetRestrictions{Workers: map[wire.Key][]string{wire.StrKey("x"): {"v", "w", "u"}}})
	clear(s.runs)
	s.do(ofBoth("u"))
	s.do(RemoveWorker{Address: s.where("x"), Expected: true})

	if len(s.runs) == 0 {
		t.Fatal("no task runs again")
	}
	check("x", old)
	check("y", rebuilt)
	check("z", old)
}

func TestProgram_RestrictsPlatform(t *testing.T) {
	s := newScript(t)
	program, another := strings.Repeat("a", 64), strings.Repeat("b", 64)
	s.do(AddWorker{Address: "arm", NThreads: 4, Status: "running", Runtimes: []string{"go"}, Platform: "linux/arm64"})

	s.do(AddWorker{
		Address:  "itself",
		NThreads: 1,
		Status:   "running",
		Runtimes: []string{"go"},
		Platform: "linux/riscv64",
		Program:  program,
	})

	submit := func(program string, keys ...string) {
		g := UpdateGraph{Client: "c", Program: program, Keys: ks(keys...)}
		for _, k := range keys {
			g.Tasks = append(g.Tasks, goDef(k))
		}
		s.do(g)
	}

	submit(program, "first")
	if s.where("first") != "arm" {
		t.Errorf("first runs on %q", s.where("first"))
	}

	s.do(ProgramPlatforms{Program: program, Platforms: []string{"linux/amd64"}})
	s.do(Reschedule{Worker: "arm", Reschedule: &wire.Reschedule{Key: ks("first")[0]}})

	submit(program, "second")
	if s.where("first") != "itself" || s.where("second") == "arm" {
		t.Errorf("after the reschedule, first runs on %q and second on %q", s.where("first"), s.where("second"))
	}

	s.do(AddWorker{Address: "amd", NThreads: 4, Status: "running", Runtimes: []string{"go"}, Platform: "linux/amd64"})
	submit(program, "third")

	submit(another, "fourth")
	if s.where("third") != "amd" || (s.where("fourth") != "arm" && s.where("fourth") != "amd") {
		t.Errorf("third runs on %q, and fourth, of a program that runs anywhere, on %q", s.where("third"), s.where("fourth"))
	}

	// A task that was placed when no worker matched its platform can be stolen only by a
	// matching worker.
	s.do(RemoveWorker{Address: "amd", Expected: true})
	s.do(RemoveWorker{Address: "itself", Expected: true})

	s.do(AddWorker{
		Address:  "itself",
		NThreads: 1,
		Status:   "running",
		Runtimes: []string{"go"},
		Platform: "linux/riscv64",
		Program:  program,
	})

	if third := s.m.tasks.Get(ks("third")[0]); s.m.stealing.canTake(s.m.workers.byAddress["arm"], third) {
		t.Error("a worker of another platform may steal the task")
	}

	// If no worker matches, the task goes to a mismatched worker, which reports what is missing.
	s.do(RemoveWorker{Address: "itself", Expected: true})
	if s.where("third") != "arm" {
		t.Errorf("third runs on %q", s.where("third"))
	}
}

// The scheduler may hold a million tasks from the same program.
func TestProgram_Interned(t *testing.T) {
	s := newScript(t)
	s.do(ofBoth("w"))

	for _, k := range []string{"x", "y"} { // two separately decoded messages
		d := goDef(k)
		d.Program = strings.Clone(strings.Repeat("a", 64))
		s.do(UpdateGraph{Client: "c", Tasks: []wire.TaskDef{d}, Keys: ks(k)})
	}

	x, _ := s.m.Task(wire.StrKey("x"))
	y, _ := s.m.Task(wire.StrKey("y"))
	if x.Program == "" || unsafe.StringData(x.Program) != unsafe.StringData(y.Program) {
		t.Errorf("the programs are %q and %q, in different memory", x.Program, y.Program)
	}
}

func TestProgram_GoTasksOnly(t *testing.T) {
	s := newScript(t)
	program := strings.Repeat("a", 64)
	s.do(AddWorker{Address: "amd", NThreads: 4, Status: "running", Runtimes: []string{"go"}, Platform: "linux/amd64"})

	s.do(AddWorker{
		Address:  "arm",
		NThreads: 4,
		Status:   "running",
		Runtimes: []string{"go", "python", "sql"},
		Platform: "linux/arm64",
	})

	s.do(ProgramPlatforms{Program: program, Platforms: []string{"linux/amd64"}})
	query := defOf("sql", "query")
	query.Timeout = 3

	s.do(UpdateGraph{
		Client:  "c",
		Program: program,
		Tasks:   []wire.TaskDef{goDef("x"), taskDef("y"), query},
		Keys:    ks("x", "y", "query"),
	})

	x, y, q := s.run("amd", "x"), s.run("arm", "y"), s.run("arm", "query")
	if x.Program != program || y.Program+q.Program != "" || q.Runtime != "sql" || q.Timeout != 3 {
		t.Errorf("the workers got %+v, %+v and %+v", x, y, q)
	}
}
