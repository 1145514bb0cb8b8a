// Package client embeds the JavaScript library for documents, and its example. Package page bundles and serves them.
package client
