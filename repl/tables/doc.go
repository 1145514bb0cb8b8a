// Package tables has the shell commands that use key-value tables: kv.
package tables
