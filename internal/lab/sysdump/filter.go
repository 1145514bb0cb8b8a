package sysdump

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// Contents tells users what an archive contains. The help of both `sysdump` commands includes it.
const Contents = `The archive contains the cluster's settings and directory, and each node's status, metrics, elections, goroutine stacks,
recent operations and filtered log. These show host names, the network addresses of nodes and callers, file paths,
public keys, the names of tables, namespaces and jobs, snapshot and module hashes, heap addresses, sizes and register
numbers. The archive omits stored values, table keys and schemas, document IDs, the names of locks and allocations,
snapshot notes, pager options, SQL text, idempotency keys and tokens. A logged URL is cut to its route prefix, such as
/v1/tables/, and an error that could quote data is cut to its general cause, such as "no space left on device".`

// removed is the placeholder for a redacted value.
const removed = "(removed)"

// safeMembers are the JSON members whose strings never hold user data, as NAME or PARENT.NAME.
var safeMembers = strings.Fields(`
	id cluster acks version versions host zone zones address http control signs base limit image tree sha256 undoes slots
	state detector verdict warnings partial why work kill_costs lacking kind fault date liars.what end_seen_by missing_copies.items discard
	schedule.to backup.to backup.file tables.name former.name jobs.name counters.name cannot_lose.name columns rows
	repairs.what repairs.found_by repairs.stage repairs.text`)

// opaqueMembers hold JSON that came from users, in which even member names and numbers may be data.
var opaqueMembers = []string{"types", "options", "evidence"}

// filterJSON indents JSON. It keeps numbers and booleans, but only the strings of safeMembers (SYSDUMP3).
func filterJSON(data []byte) ([]byte, error) {
	if len(bytes.TrimSpace(data)) == 0 {
		return []byte("null\n"), nil
	}

	var v any
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber() // a float64 keeps 53 bits
	if err := d.Decode(&v); err != nil {
		return nil, err
	}

	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	err := e.Encode(filterMember("", "", v))
	return b.Bytes(), err
}

// filterMember returns what the archive may contain of the value v of a JSON member. name is the member's name, and parent is
// the name of the member that contains it. filterMember modifies objects and arrays in place.
func filterMember(parent, name string, v any) any {
	if secretName.MatchString(name) || slices.Contains(opaqueMembers, name) { // names such as "token" or "password"
		return removed
	}
	switch v := v.(type) {
	case map[string]any:
		for member, value := range v {
			v[member] = filterMember(name, member, value)
		}
	case []any:
		for i := range v {
			v[i] = filterMember(parent, name, v[i]) // an element counts as a value of the array's member
		}
	case string:
		if v == "" || slices.Contains(safeMembers, name) || slices.Contains(safeMembers, parent+"."+name) {
			break // keep it
		}
		if name == "error" {
			return filterError(v)
		}
		return removed
	}
	return v
}

// causes are the phrases of an error text that the archive may contain.
var causes = []string{
	"no space left on device", "disk quota exceeded", "input/output error", "read-only file system", "file too large",
	"permission denied", "operation not permitted", "no such file or directory", "not a directory", "too many open files",
	"cannot allocate memory", "out of memory", "is full", "corrupt", "checksum", "EOF",
	"connection refused", "connection reset", "connection was lost", "broken pipe", "no route to host", "no such host", "unreachable",
	"timeout", "timed out", "deadline exceeded", "canceled", "unavailable", "no leader", "not the leader", "majority", "conflict",
	"certificate", "unknown authority", "expired", "token", "role read-only", "role read-write",
	"index out of range", "slice bounds out of range", "nil pointer dereference",
}

// filterError replaces an error text, which may quote a key or a value anywhere, with the causes that it mentions.
func filterError(text string) string {
	var found []string
	for _, cause := range causes {
		if strings.Contains(text, cause) {
			found = append(found, cause)
		}
	}
	if found == nil {
		return removed
	}
	return "(removed; mentions: " + strings.Join(found, ", ") + ")"
}

// stackArguments matches the arguments of a call in a stack trace, whose last line may be truncated.
var stackArguments = regexp.MustCompile(`(?m)\([0-9a-fx{}?_., ]+\)?$`)

// filterStacks removes the arguments from stack traces, because those that are passed by value may be user data.
func filterStacks(data []byte) []byte {
	filtered := make([]byte, 0, len(data))
	// Filter each goroutine separately, because most need no search for secrets.
	for stack := range bytes.SplitAfterSeq(data, []byte("\n\ngoroutine ")) {
		stack = stackArguments.ReplaceAll(stack, []byte("(...)"))
		filtered = append(filtered, withoutSecretText(stack)...)
	}
	return filtered
}

const secretWords = "token|secret|password|passphrase|private|credential|authorization"

// secretText matches secrets in text: token=…, "password": …, Bearer ….
var secretText = regexp.MustCompile(`(?i)((?:` + secretWords + `)[\w-]*["']?\s*[=:]\s*(?:bearer\s+)?|\bbearer\s+)("[^"]*"|\S+)`)

// withoutSecretText redacts the secrets in plain text.
func withoutSecretText(data []byte) []byte {
	lower := bytes.ToLower(data)
	for word := range strings.SplitSeq(secretWords+"|bearer", "|") {
		if bytes.Contains(lower, []byte(word)) { // much faster than the regular expression
			return secretText.ReplaceAll(data, []byte("${1}"+removed))
		}
	}
	return data
}

// secretName matches the name of a member whose value must not leave the cluster.
var secretName = regexp.MustCompile(`(?i)` + secretWords + `|(^|_|api)key$`)
