// Package contention keeps statistics of a node's faults on shared pages. They decide how long the node holds a contended page and
// which pages it fetches together, and the commands `page` and `hot` show them.
package contention
