// Package names has the HTTP routes for the names of allocations.
package names
