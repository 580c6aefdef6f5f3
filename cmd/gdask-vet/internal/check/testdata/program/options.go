package main

import (
	"github.com/gdask/gdask/cmd/gdask-vet/internal/check/testdata/lib"
	"github.com/gdask/gdask/sdk/gdask"
)

func droppedOptions(o gdask.Options, urgent bool) {
	lib.Sum.With(gdask.Options{Retries: 1, Key: "k"}).With(gdask.Options{}) // want `drops Retries, Key of .*Annotate.*Define`
	lib.Sum.With(o).With(gdask.Options{Retries: 1})                         // want `drops the options of`
	lib.Quick.With(gdask.Options{Retries: 1})                               // want `drops Priority of`
	lib.Shell.Pure().With(gdask.Options{Priority: 1})                       // want `drops Retries of`
	declaredLater.With(o)                                                   // want `drops Retries of`

	f := lib.Sum
	f = f.With(gdask.Options{Retries: 1})
	if urgent {
		f = f.With(gdask.Options{Priority: 1}) // want `drops Retries of`
	}
}

var declaredLater = lib.Other.With(gdask.Options{Retries: 1})

type merging struct{}

func (m merging) With(gdask.Options) merging { return m }

func keptOptions(o gdask.Options, urgent bool) {
	lib.Quick.With(gdask.Options{Priority: 2, Retries: 1})
	lib.Sum.With(gdask.Options{}).With(o)
	merging{}.With(o).With(o)
	(*gdask.Function[int]).With(lib.Sum, o)

	f := lib.Quick
	f = lib.Sum
	if urgent {
		f = f.With(gdask.Options{Priority: 1})
	} else {
		f = f.With(gdask.Options{Retries: 1})
	}
}

type handle uintptr

func (handle) MarshalJSON() ([]byte, error) { return []byte("0"), nil }
func (*handle) UnmarshalJSON([]byte) error  { return nil }

var _ = gdask.Func[handle]("json-methods", func(h handle) handle { return h })
