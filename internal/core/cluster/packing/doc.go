// Package packing decides which companies (shards) take new data. It is pure.
//
// Companies whose owners run on the same hosts share processors. Spreading small writes over them adds no capacity, and makes
// the batches of each Raft log smaller, which costs CPU. A packed cluster therefore uses only the first of them, until it runs low
// on space or its log limits throughput.
//
// Such companies form a set ([Grouping]). A company is "in use" if it is among the first Directory.Widened+1 of its set. The
// operation WIDEN raises that number by one.
//
//	PACKING1  Every set has a company in use, so packing leaves no host without work.
//	PACKING2  Packing is only a preference. A company that is not in use serves every request, and takes data that does not fit
//	    elsewhere.
//	PACKING3  Load puts no further company to use while the owners share processors that are all busy.
//	PACKING4  A company that takes the data of companies with other owners has their limits too: on leases and, up to
//	    message.MaxTxWeight companies, on the size of a transaction. See [Weight].
//
// [InUse] is the policy, [Estimates] applies it to one client's allocations, and [Load] decides when to use more companies.
//
// Next: package balance, which moves the slots of tables between companies.
package packing
