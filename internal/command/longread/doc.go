// Package longread joins the calls with which a command reads a range that it cannot hold in memory, so that together they return
// one state of the range. The command passes the context from [Begin] to each call of Heap.ReadAt.
//
//	LONGREAD1  The command reads each byte of the range once. The calls may be in any order, and concurrent.
//	LONGREAD2  The call that completes the range fails with Conflict, unless all calls together have returned one state.
//
// The command must therefore treat what it has read as provisional until every call has succeeded. Package client validates the
// range; docs/design/transfers.md explains how.
package longread
