// Package documents has the shell commands that use documents and their namespaces: doc and ns.
package documents
