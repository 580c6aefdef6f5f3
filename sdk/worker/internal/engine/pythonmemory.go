package engine

import (
	"time"

	"github.com/gdask/gdask/sdk/helper/garbage"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/wire"
)

// In a worker that runs Dask tasks, values only pass through this process, and Python cannot
// reuse what it keeps. So it keeps as little as is cheap to get back.

// spareAge is how long unused shared memory waits for another transfer while there is work.
const spareAge = 400 * time.Millisecond

// opReceiveShards is the request with which Dask workers send each other shuffle data.
const opReceiveShards = "shuffle_receive"

// leaveMemoryToPython is called once the Python process has started.
func (w *Worker) leaveMemoryToPython() {
	if w.settings.OwnProcess {
		wire.ReceiveIntoSharedMemory()
		w.wg.Go(func() { garbage.FreeWhenIdle(w.ctx) })
	}
}

// releaseSpareMemory returns the shared memory that has been unused for age to the OS.
func (w *Worker) releaseSpareMemory(age time.Duration) {
	if w.settings.OwnProcess && w.python.isRunning() {
		sharedmemory.ReleaseUnused(age)
	}
}

// forwardRequest passes a request that arrived on c to the Python process, and returns the reply.
// Shuffle data would otherwise stay in this process until a garbage collection.
func (w *Worker) forwardRequest(c *wire.Conn, m wire.Msg) any {
	reply := w.python.forward(w.ctx, m)

	request, ok := m.(*wire.UnknownMsg)
	_, answered := reply.(wire.Opaque) // otherwise the request may still be queued
	if ok && answered && request.Name == opReceiveShards && w.settings.OwnProcess && !c.ByReference() {
		free := sharedmemory.Own(request.Map.Frames...)
		free()
	}
	return reply
}
