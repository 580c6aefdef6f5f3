// Package task implements the functions that Go workers run: a registry keyed by stable
// name and signature, the run spec of a call, and value encoding.
//
// # Aliasing
//
// Within the worker that computed it, a result remains the Go value that the function
// returned. Every dependent task, and an in-process client, receives that same value, not
// a copy, so its slices, maps and pointers are shared. A function must not modify its
// arguments, or a value that it has returned; make a copy first. Values sent to another
// process are encoded, so a program that breaks this rule fails only intermittently.
// A function from gdask.Define is the exception: it gets its own copy of its argument.
//
// # Lost data
//
// Values are encoded as msgpack, and struct fields are matched by name. A key that names
// no field exactly matches a json tag, or a name that differs in case. A value that
// would lose data on its way to another process is rejected with a [*LostDataError] that
// identifies the affected part. This applies to arguments, results, scattered values,
// queues, variables and so on. It also applies when all workers share one process and
// values are passed by reference, so that a program behaves the same on every cluster.
// The following are rejected:
//
//   - structs with unexported fields. Zero-size fields, fields of type sync.Mutex,
//     RWMutex, Once, WaitGroup or Pool, fields named _, and fields explicitly omitted
//     with the tag msgpack:"-" are exempt. An embedded struct may be unexported if its
//     fields are exported.
//   - structs that inherit their encoding from an embedded field, such as struct{
//     time.Time; Name string }, because the other fields would be dropped
//   - structs in which two fields have the same tag name
//   - channels, functions, complex numbers and cyclic values
//   - an [Array] whose shape does not match its data, and a [Table] that is not an Arrow
//     stream
//   - maps whose keys contain pointers, which lose their identity in another process
//   - interfaces with methods, other than error, because the receiver cannot determine
//     the concrete type. An error is sent as its message, along with any wrapped errors
//     that both processes know.
//
// A value stored in an any keeps its type. The receiver looks the type up by name, so
// types declared inside functions may be rejected. Programs that do not have the type
// receive plain values; for example, a struct becomes a map[string]any.
//
// A type that implements MarshalBinary, MarshalText, EncodeMsgpack or MarshalMsgpack,
// along with the matching decoding method, controls its own encoding. Keep objects that
// cannot be serialized, such as database connections, in an actor.
//
// Generated protobuf messages are sent in their wire format. MarshalJSON and UnmarshalJSON
// are used only for types whose fields would otherwise be rejected.
//
// # Map keys
//
// Decoding fails if two keys of a map become equal. Keys that do not stay equal (==) between
// processes, such as times in a loaded zone, cause one warning per process and map type.
//
// The == operator compares a time's Location pointer and monotonic clock reading, and neither
// can be sent. Use t.UTC(), Unix seconds or a string as the key. A worker does not spill a map
// whose keys would change.
//
// # Pointers
//
// Two pointers to the same value stay equal in a copy that [Clone] makes. In a value that is sent,
// such as a literal argument, or spilled, each points to its own copy, which causes one warning
// per process and type. Slices, maps and pointers into a larger value share no memory in either copy.
//
// # Numbers
//
// A number is converted to a parameter's type if that type can represent it exactly. For
// example, 3.0 is a valid int argument, but 3.5 fails the task.
//
// # Times
//
// A time keeps its time zone but loses its monotonic clock reading. A time in time.Local
// is decoded as local in the process that sent it, and in the sender's zone elsewhere. If
// the zone cannot be reproduced because the machines have different rules for it,
// decoding returns an error. Naive Python datetimes, and times from gdask releases that
// did not send the zone, are decoded as local.
//
// A process has one Location for each zone, which all inputs of its tasks use, so equal times in
// them are equal (==). If it receives a named zone before it has used that zone itself, the times
// that it makes have another Location. If the program has any map with times in its keys, that
// causes one warning per process and zone, as does passing a time in a named zone as a literal argument.
//
// # Disk
//
// A worker that runs low on memory spills results to disk and reads them back on demand,
// as new values equal to the originals. [CheckRoundTrip] reports whether a value can be
// spilled; other values stay in memory.
package task
