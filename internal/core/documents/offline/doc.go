// Package offline is the state machine of a local copy of a document that can be edited while disconnected. It decides what the
// copy sends, how replies and events change it, and which conflicts the user must be told about.
//
//	Edited ──▶ Next ──Taken──▶ Sent ──Answered, Heard──▶ Document        the user sees Document + Sent + Next
//
// One batch of changes is in flight at a time. It is retried unchanged until it is answered, and the cluster deduplicates it by
// its ID. A copy can therefore be resumed at any point, after a crash or by another process.
//
// The inputs of the state machine are steps (step.go). The visible document is what the user sees: the cluster's state with the
// local changes applied. A rev is a version that the cluster has given to the document. Package document defines changes, edits
// and sigs.
//
//	OFFLINE1  Connected copies converge once editing stops.
//	OFFLINE2  No edit is lost or applied twice, whatever happens to requests and replies. The writer of an edit learns which
//	    entries it overwrote, and gets their previous content.
//	OFFLINE3  The visible document changes only if others changed it: a correct optimistic update causes no event.
//	OFFLINE4  Edits that have waited a long time do not replace or remove anything that others changed in the meantime.
//	OFFLINE5  If the document is removed elsewhere, unsent edits are kept until the user decides.
//	OFFLINE6  A copy is a function of its steps. Equal steps produce equal copies in every version of this program.
//
// internal/server/web/client/copy.js implements the same for browsers. Next: package client/copy, which logs the steps to a file
// and talks to the cluster.
package offline
