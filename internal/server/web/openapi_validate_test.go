package web

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// jsonSchema has the keywords that the Go tests check. TestLongGeneratedClient uses a complete validator.
type jsonSchema struct {
	Ref                  string `json:"$ref"`
	Type                 any
	Pattern              string
	Enum                 []any
	AnyOf, PrefixItems   []jsonSchema
	Items                *jsonSchema
	Properties           map[string]jsonSchema
	AdditionalProperties json.RawMessage
	Required             []string
}

type describedBody struct {
	Content map[string]struct {
		Schema jsonSchema
		Events map[string]jsonSchema `json:"x-events"`
	}
}

type describedOperation struct {
	RequestBody describedBody
	Responses   map[string]describedBody
}

type apiDescription struct {
	Paths      map[string]map[string]describedOperation
	Components struct{ Schemas map[string]jsonSchema }
}

var describedAPI = sync.OnceValue(func() (d *apiDescription) {
	b, err := json.Marshal(newSchemaSet().describe(routes()))
	if err = errors.Join(err, json.Unmarshal(b, &d)); err != nil {
		panic(err)
	}
	return d
})

// conforms validates a successful response against its schema. TestGoodRequests calls it for every route.
func conforms(t *testing.T, rt *route, body []byte) {
	t.Helper()
	response := describedAPI().Paths[rt.path][strings.ToLower(rt.method)].Responses[fmt.Sprint(rt.status)]
	if err := response.Content["application/json"].Schema.validateJSON(body); err != nil {
		t.Errorf("%s: %v in %s", rt.label(), err, body)
	}
}

func (s jsonSchema) validateJSON(b []byte) error {
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	return s.validate(v)
}

// validate is stricter than JSON Schema in one respect: it rejects properties that are not described.
func (s jsonSchema) validate(v any) error {
	switch {
	case s.Ref != "":
		return describedAPI().Components.Schemas[strings.TrimPrefix(s.Ref, schemaPrefix)].validate(v)
	case s.AnyOf != nil && !slices.ContainsFunc(s.AnyOf, func(x jsonSchema) bool { return x.validate(v) == nil }):
		return fmt.Errorf("%v matches no alternative", v)
	case s.Type == nil:
		return nil
	case s.Enum != nil && !slices.Contains(s.Enum, v):
		return fmt.Errorf("%v is not one of %v", v, s.Enum)
	}
	var err error
	kind := "null"
	switch x := v.(type) {
	case bool:
		kind = "boolean"
	case float64:
		if kind = "number"; s.Type != kind && x == math.Trunc(x) {
			kind = "integer"
		}
	case string:
		if kind = "string"; !regexp.MustCompile(s.Pattern).MatchString(x) {
			err = fmt.Errorf("%q does not match %s", x, s.Pattern)
		}
	case []any:
		kind, err = "array", s.validateArray(x)
	case map[string]any:
		kind, err = "object", s.validateObject(x)
	}
	if !strings.Contains(fmt.Sprint(s.Type), kind) {
		return fmt.Errorf("got %s, want %v", kind, s.Type)
	}
	return err
}

func (s jsonSchema) validateArray(elements []any) error {
	if s.Items == nil && len(elements) != len(s.PrefixItems) {
		return fmt.Errorf("got %d elements, want %d", len(elements), len(s.PrefixItems))
	}
	for i, element := range elements {
		schema := s.Items
		if schema == nil {
			schema = &s.PrefixItems[i]
		}
		if err := schema.validate(element); err != nil {
			return fmt.Errorf("%d: %w", i, err)
		}
	}
	return nil
}

func (s jsonSchema) validateObject(properties map[string]any) error {
	for _, name := range s.Required {
		if _, ok := properties[name]; !ok {
			return fmt.Errorf("%s is missing", name)
		}
	}
	for name, value := range properties {
		schema, ok := s.Properties[name]
		if !ok && json.Unmarshal(s.AdditionalProperties, &schema) != nil {
			return fmt.Errorf("%s is not described", name)
		}
		if err := schema.validate(value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
