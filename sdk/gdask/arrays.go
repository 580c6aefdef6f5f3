package gdask

import "github.com/gdask/gdask/sdk/task"

// Array is an array of NumPy: its fields are the Shape, and the Data row after row. Python gets a numpy.ndarray for it, where a slice
// is a list. As a parameter or the type of a future it takes arrays of Python whose numbers a T can hold exactly, in any layout.
type Array[T task.Element] = task.Array[T]

// ArrayOf returns an Array that shares the memory of data. Without a shape it has one dimension.
func ArrayOf[T task.Element](data []T, shape ...int) Array[T] {
	if len(shape) == 0 {
		shape = []int{len(data)}
	}
	return Array[T]{Shape: shape, Data: data}
}

// Table is a table of Apache Arrow, as the bytes of an IPC stream. Python gets a pyarrow.Table for it. As a parameter or the type of a
// future it takes a pyarrow.Table or RecordBatch, and an Array or ChunkedArray as the column "values".
//
// With the module github.com/apache/arrow-go, ipc.NewWriter writes one into a bytes.Buffer, and ipc.NewReader(bytes.NewReader(table))
// reads one. That copies each batch. This reader uses the columns where they are, which may be in shared memory:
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
type Table = task.Table
