// Package companies has the HTTP routes for companies (shards): their state, leadership, election history and recovery.
package companies
