// Package jsonschema has constructors for the schemas of the OpenAPI description. Schemas share their parts, so they are copied
// instead of modified.
package jsonschema
