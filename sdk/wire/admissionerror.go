package wire

import (
	"encoding/json"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/pickle"
)

// An AdmissionError means that one of the scheduler's admission plugins did not let a request through.
type AdmissionError struct {
	Plugin string `json:"plugin" msgpack:"plugin"`
	Reason string `json:"reason" msgpack:"reason"`

	// Unavailable is set if the plugin failed or did not answer, so the same request may succeed later.
	Unavailable bool `json:"unavailable,omitempty" msgpack:"unavailable,omitempty"`
}

// Error implements error.
func (e *AdmissionError) Error() string {
	if e.Unavailable {
		return fmt.Sprintf("admission plugin %s could not decide: %s; try again, or ask the cluster's operator", e.Plugin, e.Reason)
	}
	return fmt.Sprintf("rejected by admission plugin %s: %s", e.Plugin, e.Reason)
}

// admissionException is a Python expression for the exception. Dask's own client may lack the gdask package.
const admissionException = `getattr(__import__("sys").modules.get("gdask"), "AdmissionError", RuntimeError)(text)`

// Pickle implements [Pickler].
func (e *AdmissionError) Pickle() []byte {
	names := pickle.Dict(map[string]pickle.Value{"text": pickle.Text(e.Error())})
	attributes := map[string]pickle.Value{
		"plugin": pickle.Text(e.Plugin), "reason": pickle.Text(e.Reason), "unavailable": pickle.Bool(e.Unavailable),
	}
	return pickle.Call("builtins", "eval", pickle.Text(admissionException), names).WithAttributes(attributes).Bytes()
}

// Nothing else has the name, so this cannot fail.
var _ = knownerrors.RegisterType("gdask.AdmissionError",
	func(e *AdmissionError) ([]byte, error) { return json.Marshal(e) },
	func(data []byte) (*AdmissionError, error) {
		e := new(AdmissionError)
		return e, json.Unmarshal(data, e)
	})
