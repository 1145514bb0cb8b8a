// Package tables has the HTTP routes for key-value tables, including watches, import and export.
package tables
