// Package sysdump collects a cluster's diagnostics into one archive (a support bundle), so that an engineer can investigate a
// failure offline.
//
//	Source ── STATUS STATS METRICS ELECTIONS SQL LOG GOROUTINES JOURNAL ──▶ each node, 5 s, all at once
//	   │  └── Status, Nodes, Companies, Directory ────────────────────────▶ the cluster as this client sees it
//	   ▼
//	archive: index.txt  problems.txt  cluster/…  nodes/0/…  nodes/1/…      .tar.gz
//
//	SYSDUMP1  Whatever cannot be collected is listed in problems.txt with the reason. It never aborts the dump.
//	SYSDUMP2  Collection is bounded: each node has a time limit; a file has at most maxFile bytes, a node maxNode, the archive maxAll.
//	SYSDUMP3  The archive has no user data and no secrets; [Contents] has the details. A log attribute or a JSON string is kept
//	    only if an allow-list names it. The collector filters, not the node, so this also holds for nodes of older versions.
//	    The dump never requests environment variables, command lines, or heap or register data.
//
// No request needs a majority, so a dump works even when the cluster is unavailable.
//
// Goroutines: one per node being queried, at most width at a time. Write waits for all of them.
package sysdump
