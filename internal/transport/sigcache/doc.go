// Package sigcache caches the valid signatures of signed registers that this process has created or verified. Every read
// presents the register's certificate again, and verifying one signature costs as much as several unsigned reads.
//
// A signature's validity depends only on the key, the digest and the signature, so all nodes and clients in a process share one
// cache of about 1 MiB.
package sigcache
