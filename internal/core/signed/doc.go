// Package signed keeps atomic registers of which up to f of 3f+1 replicas lie, and any number of clients. The protocol is BFT-BC
// (Liskov and Rodrigues, 2006), in the form in which a write begins from a value that a quorum has. Section 22 of package message has
// the wire; docs/design/signed.md says who plays which part.
//
//	read    SHOW ── a quorum answers ──▶ the newest ── not on a quorum ──▶ STORE the same ──▶ done
//	write   as a read; its answers are the base ──▶ PERMIT base + 1 ── a quorum signs: a certificate ──▶ STORE ──▶ done
//	copy    SHOW at the old replicas ──▶ STORE at the new ones
//	audit   STORE at one replica ──▶ SHOW, with a nonce made of its answer ──▶ evidence, if it goes back
//
// All that anybody signs is a Statement.
//
// # What holds
//
//	SIGNED1  Two quorums have f+1 replicas in common, and so one that tells the truth.
//	SIGNED2  An answer counts only with its replica's signature over the asker's nonce, once, in the epoch of the operation. It is
//	    checked before it is counted.
//	SIGNED3  A value is believed, and stored, only with a certificate: its writer and a quorum have signed register, tag and digest.
//	SIGNED4  What a read returns is on a quorum before it is returned.
//	SIGNED5  A timestamp is permitted only up to one above a tag that a quorum has, so nobody can use up the numbers.
//	SIGNED6  A replica permits a writer one value at a time for a register: the next one only when that value, or a newer one, is on
//	    a quorum. So a tag has one value, and a writer has at most one write in reserve.
//	SIGNED7  Only a key that the directory lists, and has not shut out, gets permits.
//	SIGNED8  A tag names the epoch of its permits. Members of a later epoch, who lack the promises, cannot certify it again.
//	SIGNED9  Evidence exists only against a replica that has lied, and is checked with nothing but its key.
//
// Package liars of the lab plays histories in which replicas and clients lie, and shows that each Rule is needed.
//
// The package sends nothing, keeps nothing, and draws no nonce. It believes the directory: who the members are, and their keys. Next:
// package register, which is the same without signatures, and explains changes of members.
package signed
