// Package resources watches the memory and the disk that a node gives to the cluster.
//
// The directory records each node's --memory, the real memory of its machine, and whether its disk is nearly full. The node keeps
// that record up to date, and each company's leader derives the company's capacity from the records of its owners.
//
//	RESOURCES1  A smaller --memory is recorded only if the data of the node's companies fits. Otherwise the node stops.
//	RESOURCES2  While a live owner's disk is nearly full, its company has no free capacity. Like any full company, it refuses new
//	    data, and still serves reads, deletions and overwrites.
//	RESOURCES3  A disk that stops responding shows in the node's status within 10 s, even if the cluster is idle. It shows
//	    until the disk completes a write in time.
//	RESOURCES4  A node whose data directory was deleted or replaced stops within 5 s, because its writes are no longer durable.
//	RESOURCES5  Temporary files take at most half of the space that the disk has left before it is nearly full.
//	RESOURCES6  No company promises more memory than the machines and cgroups of its owners can hold (RING9). If they cannot hold
//	    the data that is already stored, the node keeps running, and its companies refuse new data.
//
// Next: package ring, which computes capacities.
package resources
