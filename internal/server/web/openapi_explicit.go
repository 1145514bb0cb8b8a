package web

import (
	"dmalloc/message"
)

// explicitSchemas returns the shared schemas that cannot be derived, because their values have custom encoders or parsers.
func explicitSchemas() map[string]object {
	codes := []string{unauthorized, "not_found", "method_not_allowed", "too_large", "length_required"}
	for _, c := range message.Codes()[1:] {
		codes = append(codes, c.String())
	}
	return map[string]object{
		"JSONValue":          {"description": "any JSON value"},
		"OpenAPIDescription": mapSchema(schemaRef("JSONValue")),
		"Address":            withDescription(stringSchema, "a heap address in hexadecimal, such as 0x500000001000"),
		"WatchStateEvent": objectSchema(object{"fresh": withDescription(booleanSchema, "false if the state may be stale"),
			"since_ms": object{"type": "integer", "description": "how long the owners have been unreachable"}}, "fresh"),

		"Error":     objectSchema(object{"error": schemaRef("ErrorDetails")}, "error"),
		"ErrorCode": enumSchema(codes...),
		"ErrorDetails": objectSchema(object{
			"code":    schemaRef("ErrorCode"),
			"message": stringSchema,
			"holder":  withDescription(stringSchema, "who holds the lock that could not be acquired"),
			"ms_left": object{"type": "integer", "description": "when that lock expires, unless it is renewed"},
		}, "code", "message"),
	}
}
