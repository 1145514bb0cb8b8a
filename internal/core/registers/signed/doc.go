// Package signed implements Byzantine fault-tolerant atomic registers. They tolerate f faulty replicas out of 3f+1, and any
// number of faulty clients. The protocol is BFT-BC (Liskov and Rodrigues, 2006), in the variant in which a write starts from a
// value that a quorum has. Section 22 of package message defines the wire format, and docs/design/signed.md describes the roles.
//
//	read    SHOW ── a quorum replies ──▶ the newest ── if not on a quorum ──▶ STORE it (write-back) ──▶ done
//	write   read first; the replies are the base ──▶ PERMIT base + 1 ── a quorum signs a certificate ──▶ STORE ──▶ done
//	copy    SHOW at the old replicas ──▶ STORE at the new ones
//	audit   STORE at one replica ──▶ SHOW, with a nonce derived from its reply ──▶ evidence, if it shows an older tag
//
// # Terms
//
// Package registers defines member, epoch, tag and round. This package adds:
//
//   - A statement is a signed claim about a register. Every signature covers a Statement.
//   - The base of a write is the tag that the writer has found on a quorum. The write's timestamp is one higher.
//   - A permit is a replica's signed statement that a writer may use a tag for one particular value.
//   - A certificate is the writer's signature together with permits from a quorum. A record is a value with its certificate.
//   - A promise is a replica's durable note of a permit that it has issued, which keeps it from issuing a conflicting one.
//   - A seal is the digest in a statement. It covers the value, or in a reply to SHOW, the value and its certificate.
//   - A tag's Op is not an operation number here. It is the epoch in which the tag's permits were issued.
//   - Trust.Without is a test hook, which disables one safety Rule. It is zero in production, so Without != X is always true
//     there.
//
// # Invariants
//
//	SIGNED1  Any two quorums share f+1 replicas, and therefore a correct one.
//	SIGNED2  A reply counts only once, only in the operation's epoch, and only with its replica's signature over the caller's
//	    nonce. It is verified before it is counted.
//	SIGNED3  A value is accepted or stored only with a certificate: its writer and a quorum have signed register, tag and digest.
//	SIGNED4  A read returns a value only after it is on a quorum.
//	SIGNED5  A timestamp is permitted only up to one above a tag that a quorum has, so no client can exhaust the timestamps.
//	SIGNED6  A replica permits each writer one value at a time per register, and the next only once that value or a newer one is
//	    on a quorum. So a tag has one value, and a writer has at most one lurking write (certified but not stored).
//	SIGNED7  Only a key that the directory lists and has not banned gets permits.
//	SIGNED8  A tag includes the epoch of its permits, so members of a later epoch, which lack the promises, cannot recertify it.
//	SIGNED9  Evidence exists only against a replica that has lied, and can be verified with that replica's key alone.
//
// The lab's package liars runs histories with faulty replicas and clients, and shows that each Rule is necessary.
//
// The package does no I/O, stores nothing and generates no randomness. It trusts the directory for the members and their keys.
// Next: package registers, which is the same protocol without signatures and explains reconfiguration.
package signed
