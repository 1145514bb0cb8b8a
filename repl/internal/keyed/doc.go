// Package keyed has what the commands for tables and for documents share, because a namespace is stored as a table: import,
// export, and parts of their listings.
package keyed
