// Package evicted remembers enough about evicted replies to refuse the retries that they would have answered. A company and the
// directory each have a [Set] beside their bounded table of replies.
//
// A request describes itself in a message.Attempt: how long ago it was first sent (its age), a hash of its idempotency key, and an ID
// that is random for each attempt. One attempt may consist of several messages, its steps. A tombstone records the key and the ID of
// an attempt whose replies were evicted. The caller is the party on whose behalf requests are sent, identified by a name. The low
// byte of the ID is a hash of that name, so that one busy caller cannot push out the tombstones of the others.
//
//	a retry that states its age ─▶ refused if it is at least as old as the newest evicted reply (the horizon)
//	any retry with a key        ─▶ refused if another attempt with that key has left a tombstone
//
//	EVICTED1  A retry that states its age is refused whenever its reply may have been evicted.
//	EVICTED2  A request leaves at most two tombstones, however many steps it has.
//	EVICTED3  Beyond MaxTombstones, those of [Timed] requests go first. Then the caller with the most loses its oldest one.
//	EVICTED4  An attempt's own tombstone does not refuse its later steps, so a long first attempt always finishes.
//	EVICTED5  A retry that states its age is refused if a recovery may have lost its reply, but not its effect.
//	EVICTED6  From format 8 on, a keyed request without an Attempt leaves a tombstone for each of its client IDs.
//
// All times are milliseconds of the owner's logical clock, which never runs ahead of real time. The package stores no replies.
// Next: package company (internal/core/company).
package evicted
