// Package syncmap has a sync.Map for the fields of types that many packages use.
//
// The compiler generates the methods of a generic type again in every package that mentions a type from which it can be reached. A
// sync.Map is built on such types, and costs each of those packages more than fifty large functions. [Map] hides it in an interface.
package syncmap
