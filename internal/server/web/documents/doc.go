// Package documents has the HTTP routes for namespaces, documents, watches, document tools and custom pagers.
package documents
