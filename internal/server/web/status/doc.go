// Package status has the HTTP routes for the cluster's health and its live view (the picture).
package status
