package suite

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func checkInputs(ctx context.Context, _ *env, p *startedProgram) error {
	value, err := task.EncodeValue(int64(42))
	if err != nil {
		return err
	}

	key := wire.StrKey("input")
	const handle = 1 << 40
	inputs := []programhost.Input{
		{Key: key, Value: value},
		{Key: key, Handle: handle, Value: value},
		{Key: key, Handle: handle},
	}

	for i, in := range inputs {
		got, err := p.echoInput(ctx, in)
		if err != nil {
			return fmt.Errorf("input %d: %w", i+1, err)
		}
		if got != 42 {
			return fmt.Errorf("input %d arrived as %d, want 42", i+1, got)
		}
	}

	if err := p.work.send(&programhost.ToHost{Release: []uint64{handle}}); err != nil {
		return err
	}
	if got, err := p.echoInput(ctx, programhost.Input{Key: key, Handle: handle}); err == nil {
		return fmt.Errorf("a run received the input %d after its handle was released", got)
	}

	return nil
}

// echoInput runs a function that returns its input.
func (p *startedProgram) echoInput(ctx context.Context, in programhost.Input) (int64, error) {
	run, err := p.newRun(echoName, reference(in.Key))
	if err != nil {
		return 0, err
	}
	run.Inputs = []programhost.Input{in}

	if err := p.send(run); err != nil {
		return 0, err
	}

	r, err := p.result(ctx, run)
	if err != nil {
		return 0, err
	}
	return decodeResult[int64](ctx, p, r)
}

func checkLargeValue(ctx context.Context, _ *env, p *startedProgram) error {
	r, err := p.call(ctx, largeName, largeSize)
	if err != nil {
		return err
	}
	if r.Outcome != "" || !r.Kept || r.Nbytes < largeSize {
		return fmt.Errorf("result has kept=%v, %d bytes and outcome %q%s, want a kept result of %d bytes",
			r.Kept, r.Nbytes, r.Outcome, failureMessage(r), largeSize)
	}

	for range 2 {
		v, err := decodeResult[[]byte](ctx, p, r)
		if err != nil {
			return err
		}
		if len(v) != largeSize || string(v[:5]) != "gdask" {
			return fmt.Errorf("get returned %d bytes, want %d", len(v), largeSize)
		}
	}

	if err := p.work.send(&programhost.ToHost{Release: []uint64{r.Run}}); err != nil {
		return err
	}

	values, err := p.get(ctx, r.Run)
	if err != nil {
		return err
	}
	if values[0].Error == "" {
		return errors.New("get returned a value that was already released")
	}
	return nil
}

// checkSharedMemory sends large values in both directions. It does so several times,
// since shared memory is reused.
func checkSharedMemory(ctx context.Context, e *env, p *startedProgram) error {
	if !p.hello.SharedMemory {
		e.logf("the program does not support shared memory, which is optional; large values are sent through the socket")
		return nil
	}
	if err := checkLargeValue(ctx, e, p); err != nil || !p.has(copyName) {
		return err
	}

	for i := range 3 {
		if err := p.checkCopy(ctx, bytes.Repeat([]byte{byte(i), 'x', 'y'}, largeSize/3)); err != nil {
			return err
		}
	}
	return nil
}

// checkCopy runs a function that returns its argument.
func (p *startedProgram) checkCopy(ctx context.Context, want []byte) error {
	value, err := task.EncodeValue(want)
	if err != nil {
		return err
	}

	key := wire.StrKey("input")
	run, err := p.newRun(copyName, reference(key))
	if err != nil {
		return err
	}
	run.Inputs = []programhost.Input{{Key: key, Value: value}}

	if err := p.send(run); err != nil {
		return err
	}

	r, err := p.result(ctx, run)
	if err != nil {
		return err
	}

	got, err := decodeResult[[]byte](ctx, p, r)
	if err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("%s returned %d bytes that differ from the %d bytes it was given",
			copyName, len(got), len(want))
	}

	return p.work.send(&programhost.ToHost{Release: []uint64{r.Run}})
}
