// Package auth protects the TCP ports of a cluster that has no certificates: the nodes' message ports, the launcher's port and
// mapd's ports. Package web checks tokens itself, and uses CheckOwner if there are none.
//
// A peer is admitted if the kernel says that its socket belongs to this process's Unix user. Without tokens, so is root, and
// nobody else. With tokens, any other peer gets a random challenge, which the calling protocol delivers, and must prove that it
// holds a key. A key is the SHA-256 digest of a token, so nodes can authenticate each other without knowing the tokens.
//
//	dialer                                           listener
//	   ◀──────────────── u64 challenge ────────────────
//	   ─── u64 nonce, u16 n, n × HMAC-SHA-256 ────────▶   one HMAC for each key of the dialer
//	   ◀────────── u8 verdict, HMAC-SHA-256 ───────────   under the key that matched
//
// Integers are little endian. Each HMAC covers the sender's side (1 dialer, 2 listener), the challenge, the nonce and a
// binding, which the caller chooses to name the listener that the dialer meant to reach.
//
//	AUTH1  Only the key of a token without scopes is accepted. Nodes present only keys with full access, so the holder of
//	    a token with a limited role can be neither a node nor the listener that a node has dialed.
//	AUTH2  No proof contains a token or a key, and none is valid for another challenge, side or binding.
//	AUTH3  Only a connected socket that a process holds open identifies a user. If the kernel cannot tell, the peer needs a key.
//	AUTH4  Replace revokes the Grant of a token that has left the list or changed. Callers then end what that token has opened.
//	AUTH5  Without tokens, a Guard trusts only this Unix user and root, as dialers and as listeners. Where the kernel identifies
//	    nobody, it therefore trusts nobody, and the program uses the token of CreateUserToken instead.
//
// The package neither encrypts a connection nor protects it after the handshake: that takes certificates. Callers set
// the deadlines. Next: package transport.
package auth
