// Package flags has the types of flags that dmalloc and dmalloc-bench share, so that both read a value in the same way.
package flags
