// Package discovery finds the other nodes of a cluster that has no launcher to say where they are.
//
// The directory records each node's address when the node starts. That takes a majority, which cannot form if all
// addresses have changed at once. So a node also keeps a table of addresses, and fills it from three sources:
//
//	the directory       whenever it has a later start of a node than the table
//	probes              of the seed addresses and the last known ones: whoever answers says which node it is
//	exchanges (PEER)    of whole tables between members, which also tell the other side where this node is
//
// An entry is ordered by the node's incarnation and boot number, so the latest start wins without a clock. The node
// probes only while a member is unreachable, or the directory does not know of its own start yet.
//
//	DISCOVERY1  The table only decides which address is dialled. The transport still verifies the cluster and the node on
//	    every connection, so a wrong entry delays messages but cannot misdirect them.
//	DISCOVERY2  A node accepts entries only from nodes of its own cluster.
//
// One goroutine, Service.Run, ends with the node. A round has one goroutine for each address, and waits for them.
//
// Next: package founding, for nodes that have no cluster yet.
package discovery
