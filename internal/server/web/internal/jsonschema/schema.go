package jsonschema

import "maps"

// Schema is a JSON Schema.
type Schema = map[string]any

const RefPrefix = "#/components/schemas/"

var (
	String   = Schema{"type": "string"}
	Boolean  = Schema{"type": "boolean"}
	Unsigned = Schema{"type": "integer", "minimum": 0}
	Decimal  = Schema{"type": "string", "pattern": "^[0-9]+$"} // a 64-bit integer that JavaScript must not round
)

func Ref(name string) Schema { return Schema{"$ref": RefPrefix + name} }

func Array(items Schema) Schema { return Schema{"type": "array", "items": items} }

func Map(values Schema) Schema { return Schema{"type": "object", "additionalProperties": values} }

func Enum(values ...string) Schema { return Schema{"type": "string", "enum": values} }

func Union(alternatives ...Schema) Schema { return Schema{"anyOf": alternatives} }

func Nullable(schema Schema) Schema { return Union(schema, Schema{"type": "null"}) }

func Tuple(items ...Schema) Schema {
	return Schema{"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}
}

func Object(properties Schema, required ...string) Schema {
	return Schema{"type": "object", "properties": properties, "required": append([]string{}, required...)}
}

func WithKeyword(schema Schema, keyword string, value any) Schema {
	schema = maps.Clone(schema)
	schema[keyword] = value
	return schema
}

func WithDescription(schema Schema, description string) Schema {
	return WithKeyword(schema, "description", description)
}
