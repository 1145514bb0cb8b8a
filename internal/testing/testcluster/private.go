package testcluster

import (
	"fmt"
	"reflect"

	"dmalloc/node"
)

// Private returns the field of n that has type T, usually one of its services. A feature's tests use it to reach the
// running instance, so that Node needs no accessor that only tests would call.
func Private[T any](n *node.Node) T {
	v := reflect.ValueOf(n).Elem()
	for i := range v.NumField() {
		f := v.Field(i)
		if f.Type() == reflect.TypeFor[T]() {
			return *(*T)(f.Addr().UnsafePointer())
		}
	}
	panic(fmt.Sprintf("Node has no field of type %v", reflect.TypeFor[T]()))
}
