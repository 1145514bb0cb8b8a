// Package input describes and parses the fields of JSON request bodies.
//
// A body may be megabytes of one string, so it is parsed in place, and a request holds only one copy of it. The parser refuses what
// encoding/json would silently replace or merge: invalid UTF-8, unpaired surrogates and duplicate names.
package input
