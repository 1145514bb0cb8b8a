// Package running starts a cluster whose launcher is this process, and connects a client to it. Both dmalloc and dmalloc-bench use it.
package running
