// Package task has the functions that Go workers run: their registry by stable
// name and signature, the run spec of a call, and the codecs of values.
//
// # Aliasing
//
// A result stays the Go value that the function returned for as long as it is
// used inside the worker that made it: every task that depends on it, and in
// one process also the client, gets that very value, not a copy. Slices, maps
// and pointers in it are therefore shared. A function must not change its
// arguments, nor a value after it returned it; make a copy first. Values that
// travel to another process are encoded, so a program that breaks the rule
// works on some days only.
//
// # Lost data
//
// Values travel as msgpack, and structs by the names of their fields. What another process
// would get without a part of its data is refused with a [*LostDataError] that names the
// part, wherever the value comes from: arguments, results, scattered values, queues,
// variables and so on. The rule is the same when all workers are in one process, where
// values are passed on as they are, so that a program works on every cluster or on none.
// This is refused:
//
//   - structs with unexported fields. These count as having no data: fields of size zero;
//     sync.Mutex, RWMutex, Once, WaitGroup and Pool; fields named _; and fields with the tag
//     msgpack:"-", which leaves a field out on purpose. An embedded struct may be unexported
//     if its own fields are not.
//   - structs that get their encoding from an embedded field, as struct{ time.Time; Name string }
//     does, which leaves out the other fields
//   - structs in which two fields have the same name in their tags
//   - channels, functions, complex numbers, and values that contain themselves
//   - an [Array] whose shape does not fit its numbers, and a [Table] that is no stream of Arrow
//   - maps whose keys have pointers, which are others in another process
//   - interfaces with methods, except error, since the receiver cannot know the type. An error
//     arrives as its text, with those errors in it that both processes know.
//
// A value in an any arrives with its type. The receiver finds that by its name, so types that
// functions declare inside of them may be refused there. Other programs, which do not have
// the type, get plain values: a struct is a map[string]any.
//
// A type with MarshalBinary, MarshalText, EncodeMsgpack or MarshalMsgpack and their opposites
// decides for itself. Objects that have to stay
// where they are, such as a connection to a database, belong into actors.
//
// # Times
//
// A time arrives in its time zone, without its monotonic reading. One of time.Local is local again
// in the process that it came from, and has the zone of that process in others. Where this cannot be, since
// a machine has other rules for a zone, decoding fails with an error that says so. Times of Python
// programs without a zone, and of releases of gdask that did not send it, are local ones.
//
// # Disk
//
// A worker whose memory fills writes results to disk and reads them back when
// they are used: as new values, equal to the old ones. [CheckRoundTrip] says which
// values can be; others stay in memory.
package task
