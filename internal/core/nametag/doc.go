// Package nametag stores the names of one company's allocations. It is pure, and part of the company's replicated state.
//
// A tag is one use of a name by one allocation. It goes through these states, and its ID is never reused:
//
//	pending ──▶ live ──▶ ended ──▶ forgotten
//	   └──────────────────▲
//
// A tag is pending until the directory has granted its name. An ended tag is remembered until the directory has purged its
// entry, so that no leader has to search the directory for such entries.
//
// Package company applies the operations that change a [Table], and stores it in snapshots. docs/design/names.md explains the
// design.
package nametag
