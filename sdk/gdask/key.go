package gdask

import (
	"fmt"
	"math"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/internal/keyhash"
)

// A Key selects the part of a row of type T by which [Shuffle], [ReduceByKey] and [Join] group rows.
// Create one with [DefineKey].
type Key[T any] struct {
	name    string
	keyType reflect.Type
	keys    rowKeys[T]

	// latestKeys has the numbers of keys that combine and reduce last found in this process, since growing
	// a map costs as much as filling it.
	latestKeys *keyCounts

	// The tasks of a shuffle. A worker transfers only whole results, so piece makes each part of a bundle a separate one.
	measure *Function[partSizes]    // precedes choose in a Join
	choose  *Function[frequentKeys] // precedes split in a Join
	split   *Function[*bundle]
	combine *Function[*bundle] // replaces split in ReduceByKey
	piece   *Function[*bundle]
	merge   *Function[*bundle]
	concat  *Function[[]T]
	reduce  *Function[[]T] // replaces concat in ReduceByKey
}

type keyCounts struct{ inPart, inPartition atomic.Int64 }

// definitions lets a task find the keys and functions that its arguments name. They share the names of registered functions.
var definitions sync.Map

// definition returns the *Key or *userFunction with the given name.
func definition[D any](name string) (D, error) {
	found, _ := definitions.Load(name)
	d, ok := found.(D)
	if !ok {
		return d, fmt.Errorf("gdask: %q is not defined in this process; define it in a package-level variable declaration", name)
	}
	return d, nil
}

// DefineKey registers a function that returns the key of a row, which it must not modify. The key must
// depend only on the row. Like [Define], call it in a package-level variable declaration.
//
// K can be a number, string or bool, or a struct or array of these. Keys are then equal if they are equal
// by ==, so one with a NaN equals no other. K can also be or contain a time.Time, which is compared by
// its instant, or a struct with its own MarshalBinary or MarshalText, such as netip.Addr, which is compared by
// its encoding. For a pointer or an interface, return what it refers to.
func DefineKey[T any, K comparable](name string, key func(T) K) *Key[T] {
	hash, err := keyhash.For(reflect.TypeFor[K]())
	if err != nil {
		registrationErrors.add(fmt.Errorf("gdask: key %q: %w", name, err))
	}

	k := &Key[T]{name: name, keyType: reflect.TypeFor[K](), keys: &keyFunction[T, K]{key: key, hash: hash}}
	k.latestKeys = &keyCounts{}
	k.measure = Func[partSizes](name+".measure-partitions", k.measureRows)
	k.choose = Func[frequentKeys](name+".find-frequent-keys", chooseFrequentKeys)
	k.split = Func[*bundle](name+".split", k.splitRows)
	k.combine = Func[*bundle](name+".combine-by-key", k.combineRows)
	k.piece = Func[*bundle](name+".piece", selectPartitions)
	k.merge = Func[*bundle](name+".merge-pieces", mergeBundles)
	k.concat = Func[[]T](name, rowsOf[T])
	k.reduce = Func[[]T](name+".reduce-by-key", k.reduceRows)
	definitions.LoadOrStore(name, k)
	return k
}

// rowKeys is implemented by keyFunction, and hides its key type.
type rowKeys[T any] interface {
	// hashes returns a hash of each row's key, which is the same in all processes.
	hashes(rows []T) ([]uint64, error)

	// newTable returns a table for one task.
	newTable() keyTable[T]
}

type keyFunction[T any, K comparable] struct {
	key  func(T) K
	hash keyhash.Func
}

func (f *keyFunction[T, K]) hashes(rows []T) ([]uint64, error) {
	var h keyhash.Hash
	var current K
	reflected := reflect.ValueOf(&current).Elem()

	hashes := make([]uint64, len(rows))
	for i := range rows {
		current = f.key(rows[i])
		h.Reset()
		f.hash(&h, reflected)
		hashes[i] = h.Sum
	}
	return hashes, h.Err
}

// encodedKey stands in for a key that == would compare by a pointer, such as the Location of a time.
type encodedKey struct {
	bytes string
	nan   float32 // NaN if the key has one, and otherwise 0
}

func (f *keyFunction[T, K]) newTable() keyTable[T] {
	if keyhash.IsPlain(reflect.TypeFor[K]()) {
		return &mapTable[T, K]{key: f.key}
	}

	h := keyhash.Hash{KeepsBytes: true}
	var current K
	reflected := reflect.ValueOf(&current).Elem()

	table := &mapTable[T, encodedKey]{}
	table.key = func(row T) encodedKey {
		current = f.key(row)
		h.Reset()
		f.hash(&h, reflected)
		table.err = h.Err

		if h.HasNaN {
			return encodedKey{nan: float32(math.NaN())}
		}
		return encodedKey{bytes: string(h.Bytes)}
	}
	return table
}
