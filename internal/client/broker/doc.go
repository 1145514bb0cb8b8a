// Package broker is the client of the broker for custom pagers, which runs on the leader of company 1. A [Client] finds that
// leader and sends it requests. A [Session] keeps it informed of the documents that are watched through one client.
//
// Package internal/server/documents/pagers is the other side.
package broker
