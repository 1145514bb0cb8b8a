package jsonschema

import "maps"

// Schema is a JSON Schema.
type Schema = map[string]any

// RefPrefix precedes the name of a schema in a reference.
const RefPrefix = "#/components/schemas/"

// The schemas of simple values.
var (
	String   = Schema{"type": "string"}
	Boolean  = Schema{"type": "boolean"}
	Unsigned = Schema{"type": "integer", "minimum": 0}
	Decimal  = Schema{"type": "string", "pattern": "^[0-9]+$"} // a 64-bit integer that JavaScript must not round
)

// Ref refers to a named schema.
func Ref(name string) Schema { return Schema{"$ref": RefPrefix + name} }

func Array(items Schema) Schema { return Schema{"type": "array", "items": items} }

// Map describes an object with arbitrary keys, whose values all have one schema.
func Map(values Schema) Schema { return Schema{"type": "object", "additionalProperties": values} }

func Enum(values ...string) Schema { return Schema{"type": "string", "enum": values} }

func Union(alternatives ...Schema) Schema { return Schema{"anyOf": alternatives} }

func Nullable(schema Schema) Schema { return Union(schema, Schema{"type": "null"}) }

// Tuple describes an array of fixed length, with a schema for each element.
func Tuple(items ...Schema) Schema {
	return Schema{"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}
}

func Object(properties Schema, required ...string) Schema {
	return Schema{"type": "object", "properties": properties, "required": append([]string{}, required...)}
}

// WithKeyword returns a copy of a schema in which a keyword is set.
func WithKeyword(schema Schema, keyword string, value any) Schema {
	schema = maps.Clone(schema)
	schema[keyword] = value
	return schema
}

func WithDescription(schema Schema, description string) Schema {
	return WithKeyword(schema, "description", description)
}
