package testcluster

import (
	"fmt"
	"reflect"
	"sync"

	"dmalloc/node"
)

// Private returns the field of n that has type T, usually one of its services. A feature's tests use it to reach the
// running instance, so that Node needs no accessor that only tests would call.
func Private[T any](n *node.Node) T {
	v := reflect.ValueOf(n).Elem()
	for _, f := range v.Fields() {
		if f.Type() == reflect.TypeFor[T]() {
			return *(*T)(f.Addr().UnsafePointer())
		}
	}
	panic(fmt.Sprintf("Node has no field of type %v", reflect.TypeFor[T]()))
}

// Field returns a pointer to an unexported field of a running service, for the few tests that must arrange an interleaving which no
// request can. Each element of path is the name of a field or the key of a map. Hold the field's mutex with Lock. If it has none,
// call synctest.Wait first: nothing else runs after that until the test blocks or sends a request.
func Field[T any](x any, path ...any) *T {
	v := FieldValue(x, path...)
	if v.Type() != reflect.TypeFor[T]() {
		panic(fmt.Sprintf("the field %v of %T has the type %v, not %v", path, x, v.Type(), reflect.TypeFor[T]()))
	}
	return (*T)(v.Addr().UnsafePointer())
}

// FieldValue is Field for reading a field whose type is not exported.
func FieldValue(x any, path ...any) reflect.Value {
	v := reflect.ValueOf(x)
	for _, name := range path {
		v = reflect.Indirect(v)
		if v.Kind() == reflect.Map {
			v = v.MapIndex(reflect.ValueOf(name))
		} else {
			v = v.FieldByName(name.(string))
		}
		if !v.IsValid() {
			panic(fmt.Sprintf("%T has no field %v", x, path))
		}
	}
	return v
}

// Lock locks the field mu of the value at path. See Field for the meaning of path.
func Lock(x any, path ...any) (unlock func()) {
	mu := Field[sync.Mutex](x, append(path, "mu")...)
	mu.Lock()
	return mu.Unlock
}
