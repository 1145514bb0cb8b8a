// Package table says what keys and values of tables are: their kinds, their types, and their bytes. It is pure. Package company keeps
// those bytes, and package client brings the two together.
//
//	"alice" ──Key.Parse──▶ bytes whose order is that of the keys
//	{"balance":100} ──Type.FromJSON──▶ deterministic CBOR ──SHA-256──▶ key by content
//
//	TABLE4  Equal values have equal bytes, so equal values by content are stored once.
//	TABLE5  The order of encoded keys is that of their columns: texts and bytes as their bytes, numbers as numbers.
//	TABLE6  A value of an older type is one of each newer type.
//	TABLE7  A key or a value reads back as it was written, or it is refused. Numbers keep their value, not their spelling.
//
// TABLE1 to TABLE3 are in table.go of package company. Next: package client, whose table.go uses it.
package table
