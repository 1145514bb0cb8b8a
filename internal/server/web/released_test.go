package web

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// withdrawn is the one intended change since the last release, which docs/changelog.md lists. The field was optional, and present
// only while a client was connected that the cluster now refuses.
const withdrawn = "removed: components schemas ClusterStatus properties old_clients"

// Programs rely on the routes of every release: their methods, paths, parameters, JSON fields and statuses. Each
// testdata/openapi-format-N.json.gz is what a released binary served as /openapi.json.
func TestReleasedRoutes(t *testing.T) {
	files, _ := filepath.Glob("testdata/openapi-format-*.json.gz")
	if len(files) == 0 {
		t.Fatal("the descriptions of the released routes are missing")
	}
	for _, file := range files {
		for _, change := range breakingChanges(factsOf(releasedDescription(t, file)), factsOf(currentDescription(t))) {
			if !strings.HasPrefix(change, withdrawn) {
				t.Errorf("%s: %s", file, change)
			}
		}
	}
}

func TestBreakingChangesAreFound(t *testing.T) {
	t.Parallel()
	const put, request = "paths /v1/locks/{lock} put", "components schemas MallocRequest"
	unchanged := factsOf(currentDescription(t))
	for _, c := range []struct {
		at, key string
		value   any // nil removes the key, and a list is appended to
		breaks  bool
	}{
		{"paths", "/v1/locks", nil, true},
		{"paths", "/v1/new", object{"get": object{"parameters": []any{object{"name": "x", "required": true}}}}, false},
		{put, "x-role", "admin", true},
		{put, "summary", "other words", false},
		{put, "parameters", nil, true},
		{put, "parameters", object{"in": "query", "name": "new"}, false},
		{put, "parameters", object{"in": "query", "name": "new", "required": true}, true},
		{put + " responses", "200", nil, true},
		{put + " responses", "418", object{}, false},
		{put + " responses 409", "description", "taken", true},
		{"components schemas Lock properties", "holder", nil, true},
		{"components schemas Lock properties", "holder", jsonschema.Boolean, true},
		{"components schemas Lock properties", "new", jsonschema.Boolean, false},
		{"components schemas Lock", "required", "new", false},
		{request + " properties", "new", jsonschema.Unsigned, false},
		{request + " properties size", "maxLength", 1.0, true},
		{request, "required", "new", true},
	} {
		changed := currentDescription(t)
		parent := changed
		for _, key := range strings.Fields(c.at) {
			if parent, _ = parent[key].(object); parent == nil {
				t.Fatalf("the description has no %s", c.at)
			}
		}
		if list, ok := parent[c.key].([]any); c.value == nil {
			delete(parent, c.key)
		} else if ok {
			parent[c.key] = append(list, c.value)
		} else {
			parent[c.key] = c.value
		}
		if got := breakingChanges(unchanged, factsOf(changed)); (len(got) > 0) != c.breaks {
			t.Errorf("%s %s = %v: got %q", c.at, c.key, c.value, got)
		}
	}
}

func releasedDescription(t *testing.T, file string) (d object) {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err == nil {
		err = json.NewDecoder(z).Decode(&d)
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

var currentJSON = sync.OnceValue(func() []byte { return message.JSON(newSchemaSet().describe(routes())) })

func currentDescription(t *testing.T) (d object) {
	t.Helper()
	if err := json.Unmarshal(currentJSON(), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// breakingChanges lists what an OpenAPI description has lost or changed, and what it newly demands of a request.
func breakingChanges(old, now apiFacts) (changes []string) {
	for at, was := range old {
		is, ok := now[at]
		limit, _ := was.(float64)
		newLimit, _ := is.(float64)
		switch _, keyword := splitFact(at); {
		case !ok:
			changes = append(changes, "removed: "+at)
		case is != was && !(strings.HasPrefix(keyword, "max") && newLimit > limit): // a limit may grow
			changes = append(changes, fmt.Sprintf("changed from %v to %v: %s", was, is, at))
		}
	}
	requestSchemas := old.requestSchemas()
	for at, is := range now {
		if _, ok := old[at]; ok || is == nil {
			continue
		}
		parent, keyword := splitFact(at)
		_, existed := old[parent]
		if words := strings.Fields(at); words[0] == "paths" {
			_, oldRoute := old[strings.Join(words[:3], " ")]
			// A new parameter or body of a released route must be optional.
			existed = oldRoute && words[3] != "responses" && (existed || keyword == "required" && len(words) <= 6)
		} else {
			existed = existed && requestSchemas[words[2]]
		}
		for _, restriction := range []string{"required", "min", "max", "pattern", "type"} {
			if existed && strings.HasPrefix(keyword, restriction) {
				changes = append(changes, "new restriction on requests: "+at)
			}
		}
	}
	slices.Sort(changes)
	return changes
}

// apiFacts is a flattened OpenAPI description without its prose. A key is a path of words, such as
// "components schemas Lock properties token type". Objects have the value nil.
type apiFacts map[string]any

func factsOf(description object) apiFacts {
	f := apiFacts{}
	for _, part := range []string{"paths", "components"} {
		f.add(part, description[part])
	}
	return f
}

func splitFact(at string) (parent, last string) {
	i := strings.LastIndexByte(at, ' ')
	return at[:max(i, 0)], at[i+1:]
}

func (f apiFacts) add(at string, value any) {
	parent, last := splitFact(at)
	switch v := value.(type) {
	case object:
		f[at] = nil
		for key, member := range v {
			f.add(at+" "+key, member)
		}
	case []any:
		for i, element := range v {
			switch e, isObject := element.(object); {
			case !isObject: // a set, such as an enum or the required fields
				f[fmt.Sprintf("%s:%v", at, element)] = true
			case last == "parameters":
				f.add(fmt.Sprintf("%s %v:%v", at, e["in"], e["name"]), e)
			case last != "prefixItems" && e["$ref"] != nil: // an alternative, whose position does not matter
				f.add(fmt.Sprintf("%s %v", at, e["$ref"]), e)
			default:
				f.add(fmt.Sprintf("%s %d", at, i), e)
			}
		}
	default:
		above, status := splitFact(parent)
		if last != "description" && last != "summary" {
			f[at] = v
		} else if strings.HasSuffix(above, " responses") && (status[0] == '4' || status[0] == '5') { // it lists the error codes
			for code := range strings.SplitSeq(v.(string), ", ") {
				f[parent+" code:"+code] = true
			}
		}
	}
}

// requestSchemas returns the names of the schemas that request bodies use, directly or through other schemas.
func (f apiFacts) requestSchemas() map[string]bool {
	used := map[string]bool{}
	for before := -1; len(used) > before; {
		before = len(used)
		for at := range f {
			if !strings.HasSuffix(at, " $ref") {
				continue
			}
			if words := strings.Fields(at); words[3] == "requestBody" || used[words[2]] {
				used[strings.TrimPrefix(f[at].(string), jsonschema.RefPrefix)] = true
			}
		}
	}
	return used
}
