// Package salvage turns the surviving data directories of a stopped cluster into a snapshot file. It needs no majority of anything.
// docs/design/recovery.md has the design.
//
// [Write] proceeds in these steps:
//
//  1. Open and lock the data directories (dirs.go).
//  2. Load the cluster's directory (source.go).
//  3. Survey each company, for what the others need to know of it (company.go).
//  4. Collect the keys whose move to another company was interrupted (tables.go).
//  5. Reconcile each company with the others, and write it (company.go, transactions.go, names.go).
//  6. Merge the registers (registers.go), and complete their restore if one was interrupted (restore.go).
//
// "The directory" is company 0, the cluster's metadata, and a data directory is the files of one node. To survey a company is to
// load it once and note what the others need. To reconcile it is to resolve its disagreements with the others, which arise
// because the surviving replicas of different companies may end at different times. A tag identifies one use of a name, but the
// tag of a register is the version number of its value.
//
// It guarantees the following:
//
//	SALVAGE1  It modifies nothing in the directories, and holds their locks so that no node starts meanwhile.
//	SALVAGE2  A company comes from the replica that would win an election, with its whole log, committed or not.
//	SALVAGE3  A part is reported as complete only if its intact replicas intersect every quorum. It then has every replicated
//	    write that was acknowledged.
//	SALVAGE4  A prepared transaction commits if any surviving company shows that it did, and aborts otherwise.
//	SALVAGE5  Each key and each name ends up in one company, and no key is dropped because its new company missed the move.
//	SALVAGE6  One company is in memory at a time, so each is loaded once for the survey and again to be written.
//	SALVAGE7  The registers belong to the same restore as the companies, or are not reported as complete.
//
// It changes a company only by applying ordinary operations to it. Next: package owner, which reads the
// replicas' files.
package salvage
