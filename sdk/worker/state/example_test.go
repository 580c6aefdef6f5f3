package state_test

import (
	"fmt"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// This example acts as both scheduler and executor: it feeds events to the machine and
// inspects the resulting instructions.
func ExampleMachine() {
	m := state.New(state.Config{Address: "tcp://10.0.0.1:1", NThreads: 2})
	x := wire.StrKey("x")
	if err := m.Apply(&wire.ComputeTask{Key: x, RunID: 1}); err != nil {
		fmt.Println(err)
	}
	out := m.Drain()
	fmt.Println("run", out.Execute[0].Key)

	if err := m.Apply(&state.Done{Key: x, Data: 7, Nbytes: 8}); err != nil {
		fmt.Println(err)
	}
	out = m.Drain()
	fmt.Println("send", out.Send[0].Op())
	fmt.Println(m.Task(x).State, m.Task(x).Data)
	// Output:
	// run x
	// send task-finished
	// memory 7
}
