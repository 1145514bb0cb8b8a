// Package exposition groups a node's metric samples into the families of the Prometheus text format, with their types and help.
package exposition
