package gdask

import "github.com/gdask/gdask/sdk/task"

// An Array is a NumPy array, described by its Shape and its Data in row-major order.
// Python receives it as a numpy.ndarray, whereas a slice becomes a list. As a parameter
// or result type, it accepts Python arrays in any memory layout, provided that T can
// represent their elements exactly.
//
// The elements must be booleans, integers, float32 or float64. Masked arrays and other
// element types are rejected; convert them with astype, or return a [Table]. A NumPy array
// can also be decoded as nested slices of rows, or as one flat slice. With the dask worker
// class, a plain slice becomes a tuple instead of a list.
type Array[T task.Element] = task.Array[T]

// ArrayOf returns an Array backed by data, without copying. If shape is omitted, the
// array is one-dimensional.
func ArrayOf[T task.Element](data []T, shape ...int) Array[T] {
	if len(shape) == 0 {
		shape = []int{len(data)}
	}
	return Array[T]{Shape: shape, Data: data}
}

// A Table is an Apache Arrow table, encoded as an IPC stream. Python receives it as a
// pyarrow.Table. As a parameter or result type, it accepts a pyarrow.Table or
// RecordBatch, or an Array or ChunkedArray, which becomes a column named "values".
//
// With the github.com/apache/arrow-go module, create a Table by writing to a bytes.Buffer
// with ipc.NewWriter, and read one with ipc.NewReader(bytes.NewReader(table)). Reading
// this way copies each batch. The following reader instead uses the columns in place,
// even if they are in shared memory:
//
//	type messages struct{ left []task.TableMessage }
//
//	func (m *messages) Retain()  {}
//	func (m *messages) Release() {}
//
//	func (m *messages) Message() (*ipc.Message, error) {
//		if len(m.left) == 0 {
//			return nil, io.EOF
//		}
//		next := m.left[0]
//		m.left = m.left[1:]
//		return ipc.NewMessage(memory.NewBufferBytes(next.Metadata), memory.NewBufferBytes(next.Body)), nil
//	}
//
//	func open(table gdask.Table) (*ipc.Reader, error) {
//		all, err := table.Messages()
//		if err != nil {
//			return nil, err
//		}
//		return ipc.NewReaderFromMessageReader(&messages{all})
//	}
//
// With the dask worker class, Go cannot read Arrow arrays or deeply nested tables. Return a
// top-level pyarrow.Table instead.
type Table = task.Table
