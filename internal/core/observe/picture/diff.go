package picture

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"dmalloc/message"
)

// keyed names the lists of a State that are diffed per element. A diff encodes such a list as an object that maps an element's ID
// to its changes, or to null if it was removed. Other lists are sent in full.
var keyed = []string{"nodes", "companies", "events"}

// Diff returns the changes from before to after as a JSON merge patch (RFC 7386), except that the lists in keyed are patched per
// element. It returns {} if nothing has changed.
func Diff(before, after State) ([]byte, error) {
	// Drop the unchanged elements first. That only saves time, because they would not appear in the patch.
	nodeID := func(n Node) uint64 { return uint64(n.ID) }
	companyID := func(c Company) uint64 { return uint64(c.ID) }
	eventID := func(e Event) uint64 { return e.ID }
	before.Nodes, after.Nodes = changedElements(before.Nodes, after.Nodes, nodeID)
	before.Companies, after.Companies = changedElements(before.Companies, after.Companies, companyID)
	before.Events, after.Events = changedElements(before.Events, after.Events, eventID)

	a, err := tree(before)
	if err != nil {
		return nil, err
	}
	b, err := tree(after)
	if err != nil {
		return nil, err
	}
	return json.Marshal(difference(a, b, keyed))
}

// changedElements drops the elements that are equal in both lists. Most do not change from one second to the next, and encoding
// them would dominate the cost of Diff.
func changedElements[T any](before, after []T, id func(T) uint64) (b, a []T) {
	was := make(map[uint64]T, len(before))
	for _, x := range before {
		was[id(x)] = x
	}

	b, a = []T{}, []T{}
	same := map[uint64]bool{}
	for _, x := range after {
		if old, ok := was[id(x)]; ok && reflect.DeepEqual(old, x) {
			same[id(x)] = true
		} else {
			a = append(a, x)
		}
	}
	for _, x := range before {
		if !same[id(x)] {
			b = append(b, x)
		}
	}
	return b, a
}

// Apply returns s with the result of Diff applied.
func Apply(s State, change []byte) (State, error) {
	t, err := tree(s)
	if err != nil {
		return State{}, err
	}
	c, err := parse(change)
	if err != nil {
		return State{}, message.Errorf(message.InvalidArgument, "the change of a picture cannot be read: %v", err)
	}
	if err := apply(t, c, keyed); err != nil {
		return State{}, err
	}

	b, err := json.Marshal(t)
	if err != nil {
		return State{}, err
	}
	var next State
	if err := json.Unmarshal(b, &next); err != nil {
		return State{}, message.Errorf(message.InvalidArgument, "the change does not fit a picture: %v", err)
	}
	return next, nil
}

// tree converts a state to its generic JSON form.
func tree(s State) (map[string]any, error) {
	b, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	return parse(b)
}

// parse decodes a JSON object. Numbers keep their text, because a float64 would round large ones.
func parse(b []byte) (t map[string]any, err error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	err = d.Decode(&t)
	return t, err
}

// difference returns the merge patch from a to b. lists names the members that are patched per element.
func difference(a, b map[string]any, lists []string) map[string]any {
	out := map[string]any{}
	// In a merge patch, null removes a member.
	for name := range a {
		if _, stays := b[name]; !stays {
			out[name] = nil
		}
	}

	// Objects, and the lists that are patched per element, are compared recursively. Any other new value replaces the old one.
	for name, now := range b {
		was, there := a[name]
		if there && reflect.DeepEqual(was, now) {
			continue
		}
		switch x := now.(type) {
		case map[string]any:
			if y, ok := was.(map[string]any); ok {
				out[name] = difference(y, x, nil)
				continue
			}
		case []any:
			if y, ok := was.([]any); ok && slices.Contains(lists, name) {
				out[name] = difference(byID(y), byID(x), nil)
				continue
			}
		}
		out[name] = now
	}
	return out
}

// byID turns a list of objects into an object that has each of them under its "id".
func byID(list []any) map[string]any {
	out := make(map[string]any, len(list))
	for _, x := range list {
		if o, ok := x.(map[string]any); ok {
			out[fmt.Sprint(o["id"])] = o
		}
	}
	return out
}

// apply applies a merge patch to t, in place. lists names the members that are patched per element.
func apply(t, change map[string]any, lists []string) error {
	for name, now := range change {
		// Objects, and the lists that are patched per element, are patched recursively.
		c, isObject := now.(map[string]any)
		switch was := t[name].(type) {
		case map[string]any:
			if isObject {
				if err := apply(was, c, nil); err != nil {
					return err
				}
				continue
			}
		case []any:
			if isObject && slices.Contains(lists, name) {
				all := byID(was)
				if err := apply(all, c, nil); err != nil {
					return err
				}
				list, err := ordered(all)
				if err != nil {
					return err
				}
				t[name] = list
				continue
			}
		}

		// Any other value replaces the member, and null removes it.
		if now == nil {
			delete(t, name)
		} else {
			t[name] = now
		}
	}
	return nil
}

// ordered is the inverse of byID. It sorts the elements by ID.
func ordered(all map[string]any) ([]any, error) {
	ids := make([]uint64, 0, len(all))
	for key := range all {
		id, err := strconv.ParseUint(key, 10, 64)
		if err != nil {
			return nil, message.Errorf(message.InvalidArgument, "the change of a picture names an element %s; its ids are numbers",
				message.Quote(key))
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	list := make([]any, len(ids))
	for i, id := range ids {
		list[i] = all[strconv.FormatUint(id, 10)]
	}
	return list, nil
}
