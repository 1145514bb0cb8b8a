// Package verdict decides what it means for one replica that the owners of a company have certain fingerprints at one log index.
// Each fingerprint is a vote.
//
//	VERDICT1  A replica is outvoted only by a majority of the company's voters, never by one owner's word or by a majority of
//	          those that have answered.
//	VERDICT2  Against a different fingerprint, an owner and the replicas that have copied its state count as one vote.
//	VERDICT3  A company is disputed only after all owners that have voted have reloaded their own files.
//
// It does not collect votes, and does not know whether more will come.
//
// Next: package crosscheck (internal/server/company/crosscheck), which collects them and acts on the verdict.
package verdict
