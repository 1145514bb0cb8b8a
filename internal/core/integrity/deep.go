package integrity

import (
	"encoding/binary"
	"math"
	"math/bits"
	"reflect"
)

// DeepSum returns a checksum of *p and of everything that it refers to. It is for small values of many types, such as the
// directory, where a function that listed the fields would miss the next one to be added. It takes a few nanoseconds for each field.
//
// The value must have no cycles, channels or functions. A nil slice or map has the sum of an empty one.
func DeepSum[T any](p *T) uint64 { return sumValue(0, reflect.ValueOf(p)) }

// mix adds a word to a sum. It is a bijection in each argument, so a change of one word always changes the final sum.
func mix(sum, word uint64) uint64 {
	const goldenRatio = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio, which is odd
	return (bits.RotateLeft64(sum, 29) ^ word + 1) * goldenRatio
}

func sumValue(sum uint64, v reflect.Value) uint64 {
	switch v.Kind() {
	case reflect.Bool:
		if v.Bool() {
			return mix(sum, 1)
		}
		return mix(sum, 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return mix(sum, uint64(v.Int()))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return mix(sum, v.Uint())
	case reflect.Float32, reflect.Float64:
		return mix(sum, math.Float64bits(v.Float()))
	case reflect.String:
		return sumString(sum, v.String())
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return mix(sum, 0)
		}
		return sumValue(mix(sum, 1), v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			sum = sumValue(sum, v.Field(i))
		}
		return sum
	case reflect.Slice, reflect.Array:
		return sumElements(sum, v)
	case reflect.Map:
		var entries uint64 // an addition does not depend on the order
		for it := v.MapRange(); it.Next(); {
			entries += sumValue(sumValue(0, it.Key()), it.Value())
		}
		return mix(sum, entries)
	}
	panic("integrity.DeepSum: unsupported type " + v.Type().String())
}

// sumElements adds a slice or an array to a sum.
func sumElements(sum uint64, v reflect.Value) uint64 {
	sum = mix(sum, uint64(v.Len()))
	if v.Len() > 0 && v.Index(0).Kind() == reflect.Uint8 && v.Index(0).CanAddr() {
		return mix(sum, uint64(Sum(v.Bytes())))
	}
	for i := range v.Len() {
		sum = sumValue(sum, v.Index(i))
	}
	return sum
}

func sumString(sum uint64, s string) uint64 {
	sum = mix(sum, uint64(len(s)))
	for len(s) > 0 {
		var word [8]byte
		s = s[copy(word[:], s):]
		sum = mix(sum, binary.LittleEndian.Uint64(word[:]))
	}
	return sum
}
