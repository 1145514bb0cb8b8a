// Package salvage turns the surviving data directories of a stopped cluster into a snapshot file. It needs no majority of anything.
// docs/design/recovery.md has the design.
//
//	open the directories ──▶ load the cluster's directory ──▶ survey each company ──▶ collect the keys ──▶ finish and write ──▶ merge the
//	                                                          (what do the others     whose move was      each company         registers
//	                                                           need to know of it?)   cut short
//
//	SALVAGE1  It modifies nothing in the directories, and holds their locks so that no node starts meanwhile.
//	SALVAGE2  A company comes from the replica that would win an election, with its whole log, committed or not.
//	SALVAGE3  A part is reported as complete only if its intact replicas intersect every quorum. It then has every replicated
//	    write that was acknowledged.
//	SALVAGE4  A prepared transaction commits if any surviving company shows that it did, and aborts otherwise.
//	SALVAGE5  Each key and each name ends up in one company, and no key is dropped because its new company missed the move.
//	SALVAGE6  One company is in memory at a time, so each is loaded once for the survey and again to be written.
//
// It changes a company only by applying ordinary operations to it. Next: package owner, which reads the
// replicas' files.
package salvage
