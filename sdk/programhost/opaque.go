package programhost

import "github.com/gdask/gdask/sdk/wire"

var (
	_ wire.Carrier = (*ToHost)(nil)
	_ wire.Carrier = (*ToWorker)(nil)
)

// EachOpaque implements wire.Carrier.
func (m *ToHost) EachOpaque(f func(*wire.Opaque)) {
	for i := range m.Runs {
		r := &m.Runs[i]
		f(&r.Call)
		for j := range r.Inputs {
			f(&r.Inputs[j].Value)
		}
		f(&r.Annotations)
	}

	for i := range m.Keep {
		f(&m.Keep[i].Value)
	}

	if m.Request != nil {
		f(&m.Request.Body)
	}
	if m.Answer != nil {
		f(&m.Answer.Body)
	}
}

// EachOpaque implements wire.Carrier.
func (m *ToWorker) EachOpaque(f func(*wire.Opaque)) {
	for i := range m.Results {
		r := &m.Results[i]
		f(&r.Value)
		f(&r.Class)
		f(&r.Pickled)
		f(&r.Thread)
		f(&r.Metadata)

		if r.Failure != nil {
			f(&r.Failure.Exception)
			f(&r.Failure.PickledTraceback)
		}
	}

	for i := range m.Values {
		f(&m.Values[i].Value)
	}

	if m.Request != nil {
		f(&m.Request.Body)
	}
	if m.Answer != nil {
		f(&m.Answer.Body)
	}
}
