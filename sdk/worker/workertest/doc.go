// Package workertest provides utilities for testing worker classes. Much as package
// httptest calls a handler directly, it runs tasks through a class's executor in the test
// process, with no scheduler, workers or program hosts:
//
//	w, err := workertest.Start(t.Context(), class, workertest.Options{Output: t.Output()})
//	if err != nil {
//		t.Fatal(err)
//	}
//	defer w.Close()
//	if got, err := w.Call(t.Context(), strings.ToUpper, "gdask"); got != "GDASK" || err != nil {
//		t.Errorf("got %v, %v", got, err)
//	}
//
// The task functions really run, and Execute sees the same behavior as in a cluster:
// concurrent calls, results and errors that come from a program host, and timeouts. To
// test the plugin process itself, such as its startup, use package conformance.
//
// Task functions cannot reach a scheduler or actors, and a function that calls
// gdask.Secede keeps its thread.
package workertest
