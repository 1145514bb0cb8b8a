// Package sequence numbers the requests of one client, so that companies can deduplicate them: section 4 of package message.
package sequence
