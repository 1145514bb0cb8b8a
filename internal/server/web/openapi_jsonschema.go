package web

import "maps"

// This file has constructors for JSON Schema. Schemas share their parts, so they are copied instead of modified.

const schemaPrefix = "#/components/schemas/"

var (
	stringSchema   = object{"type": "string"}
	booleanSchema  = object{"type": "boolean"}
	unsignedSchema = object{"type": "integer", "minimum": 0}
	decimalSchema  = object{"type": "string", "pattern": "^[0-9]+$"} // a 64-bit integer that JavaScript must not round
)

func schemaRef(name string) object { return object{"$ref": schemaPrefix + name} }

func arraySchema(items object) object { return object{"type": "array", "items": items} }

func mapSchema(values object) object { return object{"type": "object", "additionalProperties": values} }

func enumSchema(values ...string) object { return object{"type": "string", "enum": values} }

func unionSchema(alternatives ...object) object { return object{"anyOf": alternatives} }

func nullableSchema(schema object) object { return unionSchema(schema, object{"type": "null"}) }

func tupleSchema(items ...object) object {
	return object{"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}
}

func objectSchema(properties object, required ...string) object {
	return object{"type": "object", "properties": properties, "required": append([]string{}, required...)}
}

func withKeyword(schema object, keyword string, value any) object {
	schema = maps.Clone(schema)
	schema[keyword] = value
	return schema
}

func withDescription(schema object, description string) object {
	return withKeyword(schema, "description", description)
}
