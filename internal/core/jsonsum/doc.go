// Package jsonsum hashes JSON text by its meaning, so that a retry is recognized although its sender has encoded it again.
//
//	JSONSUM1  The order of an object's members, white space, and the escapes in strings do not affect a sum.
//	JSONSUM2  Everything else does. Numbers count as they are written, so integers that round to one float have different sums.
//	JSONSUM3  Sums never change, because clusters store results under IDs that are derived from them.
//
// It does not use jsontext.Value.Canonicalize, whose time grows with the product of a text's size and its depth.
package jsonsum
