// Package membership has the requests with which nodes and the launcher change and check the membership of a cluster: its nodes, their
// replicas, and the data format that they share. Programs use client.Control instead.
package membership
