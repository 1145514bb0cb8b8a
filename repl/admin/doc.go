// Package admin has the shell commands that monitor and administer the cluster, such as status, top, graph, kill, revive, node
// and recover.
package admin
