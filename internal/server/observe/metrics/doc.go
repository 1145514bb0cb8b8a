// Package metrics exposes a node's numbers to Prometheus. Most of them are counted elsewhere, and are added to [Samples] for each
// scrape. help.go describes every metric.
package metrics
