// Package program runs unmodified programs that time themselves, Redis and Python, with or without `dmalloc run`. Package keep
// has the workloads that page.
//
// Every process that Run starts has ended when it returns.
package program
