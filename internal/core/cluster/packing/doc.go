// Package packing decides which companies (shards) take new data. It is pure.
//
// Companies whose owners run on the same hosts share processors. Spreading small writes over them adds no capacity, and makes
// the batches of each Raft log smaller, which costs CPU. A packed cluster therefore uses only the first of them, until it runs low
// on space or its log limits throughput.
//
// Such companies form a set ([Grouping]). The first companies of a set are "in use": one, unless PACKING4 needs more. The
// operation WIDEN raises that number by one.
//
//	PACKING1  Every set has a company in use, so packing leaves no host without work.
//	PACKING2  Packing is only a preference. A company that is not in use serves every request, and takes data that does not fit
//	    elsewhere.
//	PACKING3  Load puts no further company to use while the owners share processors that are all busy.
//	PACKING4  The companies in use have, together, at least the limits that they would have if no nodes shared a host. The limits
//	    of each are multiplied by its [Weight]. That is at most message.MaxWeight, so a larger set has several in use.
//
// [InUse] is the policy, [Estimates] applies it to one client's allocations, and [Load] decides when to use more companies.
//
// Next: package balance, which moves the slots of tables between companies.
package packing
