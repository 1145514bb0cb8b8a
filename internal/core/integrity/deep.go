package integrity

import (
	"math"
	"reflect"
)

// DeepSum returns a checksum of *p and of everything that it refers to. It is for small values of many types, such as the
// directory, where a function that listed the fields would miss the next one to be added. It takes about ten nanoseconds for each
// field.
//
// The value must have no cycles, channels or functions. A nil slice or map has the sum of an empty one.
func DeepSum[T any](p *T) uint64 { return uint64(Hash(0).value(reflect.ValueOf(p))) }

// value adds v and all that it refers to.
func (h Hash) value(v reflect.Value) Hash {
	switch v.Kind() {
	case reflect.Bool:
		if !v.CanAddr() { // it is in a map or an interface
			return h.Flag(new(v.Bool()))
		}
		return h.Flag((*bool)(v.Addr().UnsafePointer()))
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return h.Word(uint64(v.Int()))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return h.Word(v.Uint())
	case reflect.Float32, reflect.Float64:
		return h.Word(math.Float64bits(v.Float()))
	case reflect.String:
		return h.Text(v.String())
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return h.Word(0)
		}
		return h.Word(1).value(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			h = h.value(v.Field(i))
		}
		return h
	case reflect.Slice, reflect.Array:
		return h.elements(v)
	case reflect.Map:
		var entries Hash // an addition does not depend on the order
		for it := v.MapRange(); it.Next(); {
			entries += Hash(0).value(it.Key()).value(it.Value())
		}
		return h.Word(uint64(entries))
	}
	panic("integrity.DeepSum: unsupported type " + v.Type().String())
}

// elements adds a slice or an array.
func (h Hash) elements(v reflect.Value) Hash {
	if v.Len() > 0 && v.Index(0).Kind() == reflect.Uint8 && v.Index(0).CanAddr() {
		return h.Bytes(v.Bytes())
	}
	h = h.Word(uint64(v.Len()))
	for i := range v.Len() {
		h = h.value(v.Index(i))
	}
	return h
}
