// Package offline decides what a copy of a document does that is not always connected: what it sends, what an answer or an event
// changes, and what its owner has to be told.
//
//	Edited ──▶ Next ──Taken──▶ Sent ──Answered, Heard──▶ Document        what is shown: Document, then Sent, then Next
//
// One set of changes is under way at a time. It is repeated as it is until it is answered, for the cluster knows it by its id and does it
// once. So a copy may be taken up after a crash, or by another process, at any moment.
//
//	OFFLINE1  Copies that stop editing and are connected become equal.
//	OFFLINE2  No edit is lost or done twice, whatever becomes of requests and answers. The writer of an edit is told which entries it
//	    has overwritten, and gets them as they were.
//	OFFLINE3  What is shown changes only if others have changed something: a right guess is silent.
//	OFFLINE4  Edits that waited long replace and remove nothing that others have changed since.
//	OFFLINE5  If the document is removed elsewhere, what was not sent is kept until its owner decides.
//	OFFLINE6  A copy is what its steps have made of it. Equal steps make equal copies in every version of this program.
//
// Browsers have the same in internal/server/web/client/copy.js. Next: package client/copy keeps the steps in a file, and talks with the
// cluster.
package offline
