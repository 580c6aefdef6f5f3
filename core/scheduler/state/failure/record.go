package failure

import (
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/bounded"
)

// Record returns the cause in the form in which the journal stores it.
func (c *Cause) Record() *record.Failure {
	f := &record.Failure{
		Origin:        c.Key,
		Exception:     record.ValueOf(c.Exception),
		Traceback:     record.ValueOf(c.Traceback),
		ExceptionText: c.ExceptionText,
		TracebackText: c.TracebackText,
		KnownErrors:   c.KnownErrors,
		MemoryNote:    c.memoryNote,
	}

	if t := c.Failed; t != nil {
		f.Time = t.At
		f.Client = t.Client
		f.Workers = t.ErredOn
	}

	for _, d := range c.Deaths {
		b, _ := d.MarshalMsg(nil) // never fails
		f.Deaths = append(f.Deaths, b)
	}
	return f
}

// FromRecord is the inverse of [Cause.Record].
func FromRecord(f *record.Failure) *Cause {
	c := &Cause{
		Key:           f.Origin,
		Exception:     f.Exception.Opaque(),
		Traceback:     f.Traceback.Opaque(),
		ExceptionText: f.ExceptionText,
		TracebackText: f.TracebackText,
		KnownErrors:   f.KnownErrors,
		memoryNote:    f.MemoryNote,
	}
	for _, b := range f.Deaths {
		if bounded.CheckMsgpack(b) != nil {
			continue
		}

		d := new(Death)
		if _, err := d.UnmarshalMsg(b); err == nil {
			c.Deaths = append(c.Deaths, d)
		}
	}
	c.fillFromLegacyText()

	c.Failed = NewTask(c, f.Time, f.Client, f.Workers)
	return c
}
