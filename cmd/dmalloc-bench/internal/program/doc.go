// Package program runs programs that time themselves, with or without `dmalloc run`: Redis, Python, PostgreSQL, and the C
// programs in the directory source. Package keep has the workloads that page.
//
// Every process that Run or RunParallel starts has ended when the call returns.
package program
