// Package profile records where programs spend their time. A profile counts the samples
// taken in each function. It uses Dask's profile format, so that Go and Python profiles
// can be merged.
package profile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// maxDepth limits the call depth of a decoded profile. Dask workers record 100 levels.
const maxDepth = 1000

var errTooDeep = errors.New("call depth exceeds 1000")

// Tree is a node in a profile: a function and its callees. The root represents the whole
// program.
type Tree struct {
	identifier  string
	description []byte // msgpack map with filename, name, line_number and line
	count       int64  // number of samples that include the function
	names       []string
	children    map[string]*Tree // keyed by identifier; names gives the order
}

// New returns an empty profile.
func New() *Tree { return &Tree{identifier: "root", description: describe("", "", 0)} }

func describe(file, function string, line int) []byte {
	b := msgp.AppendMapHeader(nil, 4)
	b = msgp.AppendString(msgp.AppendString(b, "filename"), file)
	b = msgp.AppendString(msgp.AppendString(b, "name"), function)
	b = msgp.AppendInt(msgp.AppendString(b, "line_number"), line)
	return msgp.AppendString(msgp.AppendString(b, "line"), "")
}

// add records count samples of a stack, given innermost first. If the outermost function
// is anonymous, it is named after the group.
func (t *Tree) add(group string, calls []Call, count int64) {
	t.count += count

	for i := range slices.Backward(calls) {
		c := &calls[i]
		next := t.children[c.Function]
		if next == nil {
			qualified := c.Function[strings.LastIndexByte(c.Function, '/')+1:]
			_, name, _ := strings.Cut(qualified, ".")
			if i == len(calls)-1 && group != "" && strings.Contains(name, ".func") {
				name = group
			}
			next = t.child(c.Function, describe(c.File, name, c.Line))
		}

		next.count += count
		t = next
	}
}

// Count returns the number of samples.
func (t *Tree) Count() int64 { return t.count }

// Describe returns the function's unqualified name, its file, and a line at which it was
// sampled. It returns zero values for the root.
func (t *Tree) Describe() (name, file string, line int) {
	description := wire.Opaque{Raw: t.description}
	text := func(field string) string {
		value, _ := description.Field(field)
		return value.Text()
	}

	number, _ := description.Field("line_number")
	line, _, _ = msgp.ReadIntBytes(number.Raw) // 0 if a worker sends a non-integer
	return text("name"), text("filename"), line
}

// Callees returns the functions called by t, in descending order of samples.
func (t *Tree) Callees() []*Tree {
	all := make([]*Tree, len(t.names))
	for i, name := range t.names {
		all[i] = t.children[name]
	}
	slices.SortStableFunc(all, func(a, b *Tree) int { return cmp.Compare(b.count, a.count) })
	return all
}

// child returns the callee with the given identifier, adding it if necessary.
func (t *Tree) child(identifier string, description []byte) *Tree {
	c := t.children[identifier]
	if c == nil {
		c = &Tree{identifier: identifier, description: description}
		if t.children == nil {
			t.children = map[string]*Tree{}
		}
		t.children[identifier] = c
		t.names = append(t.names, identifier)
	}
	return c
}

// Add merges the samples of other into t.
func (t *Tree) Add(other *Tree) {
	t.count += other.count
	for _, name := range other.names {
		c := other.children[name]
		t.child(name, c.description).Add(c)
	}
}

// Subtract removes the samples of other from t, stopping at zero. It also drops samples
// that are not attributed to any function.
func (t *Tree) Subtract(other *Tree) { t.count = t.subtractCallees(other) }

// subtractCallees subtracts other from the callees of t and returns their remaining samples.
func (t *Tree) subtractCallees(other *Tree) (left int64) {
	t.names = slices.DeleteFunc(t.names, func(name string) bool {
		c := t.children[name]
		if o := other.children[name]; o != nil {
			inCallees := c.subtractCallees(o)
			c.count = max(c.count-o.count, inCallees)
		}
		left += c.count

		if c.count == 0 {
			delete(t.children, name)
		}
		return c.count == 0
	})
	return left
}

// Below returns the profile nested under a single top-level function with the given name,
// unless it already has that shape. Functions in hidden files are folded into their
// callers.
func (t *Tree) Below(name string, hidden func(file string) bool) *Tree {
	root, top := New(), New()
	top.addCallees(t, hidden)
	for _, c := range t.children {
		root.count += c.count
	}

	top.count = root.count

	if len(top.names) == 1 {
		if only := top.children[top.names[0]]; only.count == top.count {
			if first, _, _ := only.Describe(); first == name {
				return top
			}
		}
	}

	if root.count > 0 {
		root.child("tasks of "+name, describe("", name, 0)).Add(top)
	}
	return root
}

func (t *Tree) addCallees(other *Tree, hidden func(file string) bool) {
	for _, name := range other.names {
		c := other.children[name]
		into := t
		if _, file, _ := c.Describe(); !hidden(file) {
			into = t.child(name, c.description)
			into.count += c.count
		}
		into.addCallees(c, hidden)
	}
}

// Decode decodes a profile sent by a worker.
func Decode(o wire.Opaque) (*Tree, error) {
	t := New()
	if _, err := t.decode(o.Raw, 0); err != nil {
		return nil, fmt.Errorf("profile: %w", err)
	}
	return t, nil
}

func (t *Tree) decode(b []byte, depth int) ([]byte, error) {
	if depth > maxDepth {
		return b, errTooDeep
	}

	n, b, err := msgp.ReadMapHeaderBytes(b)
	for ; n > 0 && err == nil; n-- {
		var field []byte
		if field, b, err = msgp.ReadMapKeyZC(b); err != nil {
			break
		}

		switch string(field) {
		case "count":
			t.count, b, err = msgp.ReadInt64Bytes(b)
		case "description":
			before := b
			if b, err = msgp.Skip(b); err == nil {
				t.description = append([]byte(nil), before[:len(before)-len(b)]...)
			}
		case "children":
			b, err = t.decodeChildren(b, depth)
		default:
			b, err = msgp.Skip(b)
		}
	}

	return b, err
}

func (t *Tree) decodeChildren(b []byte, depth int) ([]byte, error) {
	n, b, err := msgp.ReadMapHeaderBytes(b)
	for ; n > 0 && err == nil; n-- {
		var name []byte
		if name, b, err = msgp.ReadMapKeyZC(b); err == nil {
			b, err = t.child(string(name), nil).decode(b, depth+1)
		}
	}
	return b, err
}

// MarshalMsg implements msgp.Marshaler, so that a profile can be sent as a response.
func (t *Tree) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendMapHeader(b, 4)
	b = msgp.AppendString(b, "description")
	if len(t.description) == 0 {
		b = msgp.AppendNil(b)
	}

	b = append(b, t.description...)
	b = msgp.AppendMapHeader(msgp.AppendString(b, "children"), uint32(len(t.names)))

	for _, name := range t.names {
		var err error
		if b, err = t.children[name].MarshalMsg(msgp.AppendString(b, name)); err != nil {
			return b, err
		}
	}

	b = msgp.AppendInt64(msgp.AppendString(b, "count"), t.count)
	return msgp.AppendString(msgp.AppendString(b, "identifier"), t.identifier), nil
}
