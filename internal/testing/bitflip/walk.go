package bitflip

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"unsafe"
)

const word = int(unsafe.Sizeof(uintptr(0)))

// Regions iterates over the memory that is reachable from the pointer root, in a repeatable order. It omits the fields at the
// paths in skip, and all that only they refer to.
func Regions(root any, skip ...string) iter.Seq[Region] {
	return func(yield func(Region) bool) {
		w := &walker{yield: yield, skip: skip, seen: map[object]bool{}, structs: map[reflect.Type]*layout{}}
		w.referent("", reflect.ValueOf(root))
	}
}

type object struct {
	start unsafe.Pointer
	t     reflect.Type
}

type walker struct {
	yield   func(Region) bool
	stopped bool
	skip    []string
	seen    map[object]bool
	structs map[reflect.Type]*layout
}

// layout caches the fields of a struct type, because a state can have millions of one type.
type layout struct {
	fields []reflect.StructField
	path   string   // of the struct that was entered last
	paths  []string // of that struct's fields
	inside bool     // the walk is inside a struct of this type
}

// place is where a value is. All but the Kind and the Size of its first region are thus known.
type place = Region

// emit yields size bytes at an offset from the start of p.
func (w *walker) emit(p place, kind Kind, offset, size int) {
	if size > 0 && !w.stopped {
		p.Kind, p.Size, p.start = kind, size, unsafe.Add(p.start, offset)
		w.stopped = !w.yield(p)
	}
}

// isNew reports whether the walk meets an object for the first time.
func (w *walker) isNew(start unsafe.Pointer, t reflect.Type) bool {
	seen := w.seen[object{start, t}]
	w.seen[object{start, t}] = true
	return start != nil && !seen
}

// referent walks what a pointer refers to.
func (w *walker) referent(path string, pointer reflect.Value) {
	if w.isNew(pointer.UnsafePointer(), pointer.Type()) {
		w.value(place{Path: path, Type: pointer.Type().Elem(), start: pointer.UnsafePointer()})
	}
}

func (w *walker) value(p place) {
	if w.stopped || slices.Contains(w.skip, p.Path) {
		return
	}

	switch kind := p.Type.Kind(); {
	case isNumber(p.Type):
		w.emit(p, Data, 0, int(p.Type.Size()))
	case kind == reflect.Struct:
		w.fields(p)
	case kind == reflect.Array:
		w.elements(p, p.Type.Elem(), p.Type.Len())
	default:
		w.reference(p)
	}
}

func isNumber(t reflect.Type) bool { return t.Kind() <= reflect.Complex128 }

// reference walks a value that refers to other memory, and then that memory.
func (w *walker) reference(p place) {
	v := reflect.NewAt(p.Type, p.start).Elem() // unlike the value of an unexported field, this one has no restrictions
	switch v.Kind() {
	case reflect.Pointer:
		w.emit(p, Pointer, 0, word)
		w.referent(p.Path, v)
	case reflect.String:
		w.emit(p, Pointer, 0, word)
		w.emit(p, Length, word, word)
		if text := unsafe.Pointer(unsafe.StringData(v.String())); w.isNew(text, p.Type) {
			w.emit(place{Path: p.Path, Type: p.Type, start: text}, Data, 0, v.Len())
		}
	case reflect.Slice:
		w.emit(p, Pointer, 0, word)
		w.emit(p, Length, word, 2*word)
		if w.isNew(v.UnsafePointer(), p.Type) {
			array, size := place{Path: p.Path, Type: p.Type, start: v.UnsafePointer()}, int(p.Type.Elem().Size())
			w.elements(array, p.Type.Elem(), v.Len())
			w.emit(array, Unused, v.Len()*size, (v.Cap()-v.Len())*size)
		}
	case reflect.Map:
		w.emit(p, Pointer, 0, word)
		if w.isNew(v.UnsafePointer(), p.Type) {
			w.entries(p.Path, v)
		}
	case reflect.Interface:
		w.emit(p, Pointer, 0, 2*word)
		if v.Elem().Kind() == reflect.Pointer { // any other value is an immutable copy, which the runtime may share
			w.referent(p.Path, v.Elem())
		}
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		w.emit(p, Pointer, 0, word)
	}
}

func (w *walker) fields(p place) {
	l := w.structs[p.Type]
	if l == nil {
		l = &layout{fields: slices.Collect(p.Type.Fields())}
		w.structs[p.Type] = l
	}
	if !l.inside { // otherwise the structure is recursive, and keeps its path
		l.enter(p.Path)
		defer func() { l.inside = false }()
	}
	p.Path = l.path

	end := 0 // of the previous field
	for i, f := range l.fields {
		w.emit(p, Unused, end, int(f.Offset)-end)
		w.value(place{Path: l.paths[i], Type: f.Type, start: unsafe.Add(p.start, f.Offset), entry: p.entry})
		end = int(f.Offset + f.Type.Size())
	}
	w.emit(p, Unused, end, int(p.Type.Size())-end)
}

func (l *layout) enter(path string) {
	l.inside = true
	if l.paths != nil && l.path == path {
		return
	}
	l.path, l.paths = path, nil
	for _, f := range l.fields {
		l.paths = append(l.paths, path+"."+f.Name)
	}
}

// elements walks an array of n elements of type t.
func (w *walker) elements(array place, t reflect.Type, n int) {
	if isNumber(t) {
		w.emit(array, Data, 0, n*int(t.Size()))
		return
	}
	for i := range n {
		w.value(place{Path: array.Path, Type: t, start: unsafe.Add(array.start, i*int(t.Size())), entry: array.entry})
	}
}

func (w *walker) entries(path string, m reflect.Value) {
	type sortable struct {
		order string
		*mapEntry
	}
	var all []sortable
	for key, value := range m.Seq2() {
		e := &mapEntry{of: m, key: reflect.New(key.Type()).Elem(), value: reflect.New(value.Type()).Elem()}
		e.key.Set(key)
		e.value.Set(value)
		all = append(all, sortable{fmt.Sprintf("%#v", key), e})
	}
	slices.SortFunc(all, func(a, b sortable) int { return cmp.Compare(a.order, b.order) })

	for _, e := range all {
		w.value(place{Path: path + "[key]", Type: e.key.Type(), start: e.key.Addr().UnsafePointer(), entry: e.mapEntry})
		w.value(place{Path: path, Type: e.value.Type(), start: e.value.Addr().UnsafePointer(), entry: e.mapEntry})
	}
}
