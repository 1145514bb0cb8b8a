// Package httpload measures puts and gets over HTTP with the load generator wrk, on a dmalloc table or on etcd's JSON gateway.
//
//	Measure ──▶ stores the keys ──▶ one wrk process per server, running load.lua ──▶ sum of their rates ──▶ removes the keys
//
// MeasurePython times single puts from a Python process instead (put.py).
//
// An API holds all that differs between the two systems: the requests. The keys, the values, the script and the number of
// connections to each server are the same.
//
//	HTTPLOAD1  A measurement fails if any reply has a status outside 2xx, if a get lacks the value, or on any socket error.
//	HTTPLOAD2  The wrk processes end before Measure returns, and its files are deleted.
//
// Goroutines: one for each wrk process, and those that store the keys. Measure waits for all of them.
package httpload
