// Package tables implements typed key-value tables.
package tables
