// Package receipts has the HTTP routes for downloading receipts, and the keys that verify them.
package receipts
