// Package kv is the sharded key-value layer below tables and documents.
package kv
