// Package profile says in which functions programs spend their time. A profile counts how often a program was found in each function, in the form of
// Dask's profiles, so that those of Go and Python can be added up.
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

// maxDepth is the depth of calls that is read. Dask's workers record 100.
const maxDepth = 1000

var errTooDeep = errors.New("the profile has more than 1000 calls inside of each other")

// Tree is a function in a profile, with the functions that it has called. The root stands for the
// whole program.
type Tree struct {
	identifier  string
	description []byte // msgpack of a map with filename, name, line_number and line
	count       int64  // number of samples that have found the function
	names       []string
	children    map[string]*Tree // by identifier; names has their order
}

// New returns a profile without samples.
func New() *Tree { return &Tree{identifier: "root", description: describe("", "", 0)} }

func describe(file, function string, line int) []byte {
	b := msgp.AppendMapHeader(nil, 4)
	b = msgp.AppendString(msgp.AppendString(b, "filename"), file)
	b = msgp.AppendString(msgp.AppendString(b, "name"), function)
	b = msgp.AppendInt(msgp.AppendString(b, "line_number"), line)
	return msgp.AppendString(msgp.AppendString(b, "line"), "")
}

// add adds samples of one stack, whose innermost call is the first. If the outermost function has no name of its own, it gets that of the group.
func (t *Tree) add(group string, calls []Call, count int64) {
	t.count += count
	for i := range slices.Backward(calls) {
		c := &calls[i]
		next := t.children[c.Function]
		if next == nil {
			_, name, _ := strings.Cut(c.Function[strings.LastIndexByte(c.Function, '/')+1:], ".")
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

// Describe returns the name of the function without its package, its file, and a line in it where it was found. They are "" and 0 for the root.
func (t *Tree) Describe() (name, file string, line int) {
	description := wire.Opaque{Raw: t.description}
	text := func(field string) string {
		value, _ := description.Field(field)
		return value.Text()
	}
	number, _ := description.Field("line_number")
	line, _, _ = msgp.ReadIntBytes(number.Raw) // 0 when a worker sends something else
	return text("name"), text("filename"), line
}

// Callees returns the functions that this one has called, those with the most samples first.
func (t *Tree) Callees() []*Tree {
	all := make([]*Tree, len(t.names))
	for i, name := range t.names {
		all[i] = t.children[name]
	}
	slices.SortStableFunc(all, func(a, b *Tree) int { return cmp.Compare(b.count, a.count) })
	return all
}

// child returns the function with that identifier. It adds one if there is none.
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

// Add adds the samples of another profile.
func (t *Tree) Add(other *Tree) {
	t.count += other.count
	for _, name := range other.names {
		c := other.children[name]
		t.child(name, c.description).Add(c)
	}
}

// Subtract removes the samples of another profile, as far as this one has them. Those that have found no function go as well.
func (t *Tree) Subtract(other *Tree) { t.count = t.subtractCallees(other) }

// subtractCallees returns the samples that are left in them.
func (t *Tree) subtractCallees(other *Tree) (left int64) {
	t.names = slices.DeleteFunc(t.names, func(name string) bool {
		c := t.children[name]
		if o := other.children[name]; o != nil {
			c.count = max(c.count-o.count, c.subtractCallees(o))
		}
		if left += c.count; c.count == 0 {
			delete(t.children, name)
		}
		return c.count == 0
	})
	return left
}

// Below returns the profile as if a function with this name had called all others, unless that is so already. Functions in files
// that are hidden count as a part of their callers.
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
		c, into := other.children[name], t
		if _, file, _ := c.Describe(); !hidden(file) {
			into = t.child(name, c.description)
			into.count += c.count
		}
		into.addCallees(c, hidden)
	}
}

// Decode reads a profile that a worker has sent.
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

// MarshalMsg implements msgp.Marshaler, so that a profile can be an answer.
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
