// Package keep runs the benchmark workloads that page out part of their heap under `dmalloc run --keep`. Package
// bench/compare chooses their sizes, baselines and targets, and package bench/rig supplies the cluster.
//
// The workloads are GNU sort and the Python scripts in this directory. Each one is verified: the buffer workloads check
// the bytes that they read, and the others must produce the same output as they do without dmalloc.
package keep
