// Package batches has the HTTP routes for batches of independent memory and table operations, each with its own result.
package batches
