// Package sigcache remembers the signatures of signed registers that this process has made or checked. A certificate is shown again with
// each read, and checking one signature takes as long as several reads without.
//
// Whether a signature is right depends on nothing but itself, so all nodes and clients of a process share one memory, of about 1 MiB.
package sigcache
