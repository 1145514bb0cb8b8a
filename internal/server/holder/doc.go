// Package holder is the lease holder's page cache, and the allocator of preallocated blocks.
package holder
