// Package documents implements collaborative JSON documents with a change feed.
package documents
