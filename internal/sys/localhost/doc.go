// Package localhost knows which names and addresses are this machine's by its own settings: the host name, the addresses of
// its interfaces, and the lines of /etc/hosts that lead to one of them. It asks no name server, so nobody else can give
// this machine another name. Listen opens a port, unless another program already serves it.
//
// Next: package cluster, which runs nodes here without an agent, and package web, which answers to these names.
package localhost
