// Package api has the client as the shell and the HTTP server see it. That is an interface, so that a transaction or a test can
// replace some of its methods.
package api
