// Package transactions has the HTTP routes for transactions, which apply several changes atomically if their conditions hold.
package transactions
