// Package tables defines the types and encodings of the keys and values of tables. It is pure. Package company stores the encoded
// bytes, and package client connects the two.
//
//	"alice" ──Key.Parse──▶ an order-preserving encoding
//	{"balance":100} ──Type.FromJSON──▶ deterministic CBOR ──SHA-256──▶ content key
//
//	TABLE4  Equal values have equal bytes, so a content-addressed table stores them once.
//	TABLE5  Encoded keys sort by their columns: text and bytes lexicographically, integers numerically.
//	TABLE6  A value of an older type is valid for every newer type.
//	TABLE7  A key or a value reads back as it was written, or it is refused. Numbers keep their value, not their spelling.
//
// A generic value, in this package, is a tree of []any, map[string]any and scalars. JSON and Go values are first converted to one,
// which Type.fit checks against the type (fit.go). The result is encoded as CBOR, a binary format with JSON's data model.
//
// TABLE1 to TABLE3 are in table.go of package company. Next: package client/tables, which uses it.
package tables
